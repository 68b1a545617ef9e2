import { useId } from "preact/hooks";
import { may } from "../access";
import { post } from "../api";
import { useQueues } from "../listing";
import { readName } from "../name";
import { useDraft } from "../ui/draft";
import { TextField } from "../ui/field";
import { idsOf } from "./choice";
import { BulkForm, type DialogProps, editable, useChosen } from "./form";

export function MoveTasks({ choice, ...dialog }: DialogProps) {
  const chosen = useChosen(choice, { states: editable });
  const { values, bind } = useDraft({ queue: "" });
  const queue = readName(values.queue);
  const { items: queues, complete } = useQueues();
  const list = useId();
  // The list has only the queues that the user may see.
  const isNew = queue && complete && may("MoveTasks", queue) && !queues?.some((q) => q.name === queue);
  return (
    <BulkForm
      {...dialog}
      title="Move tasks"
      verb="Move"
      done="Moved"
      blocked={!queue}
      chosen={chosen}
      needs="MoveTasks"
      leaveOut={[{ applies: (t) => t.queue === queue, why: "already in this queue" }]}
      send={(tasks, request_id, signal) => post("tasks:move", { ids: idsOf(tasks), queue, request_id }, signal)}
    >
      <TextField
        label="Queue"
        name="queue"
        hint={isNew ? "This creates a new queue." : "Each task keeps its ID, state and run time."}
        list={list}
        {...bind("queue")}
      />
      <datalist id={list}>
        {queues?.map((q) => (
          <option key={q.name} value={q.name} />
        ))}
      </datalist>
    </BulkForm>
  );
}
