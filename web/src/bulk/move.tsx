import { useId, useState } from "preact/hooks";
import { may } from "../access";
import { post } from "../api";
import { useQueues } from "../listing";
import { show } from "../ui/dialog";
import { Field } from "../ui/field";
import { editable, inChunks, type Target } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";

export const moveTasks = (target: Target) => show((close) => <Move target={target} close={close} />);

function Move(dialog: DialogProps) {
  const loaded = useTarget(dialog.target, editable);
  const [typed, setTyped] = useState("");
  const queue = typed.trim();
  const { items: queues, complete } = useQueues();
  const list = useId();
  // The list has only the queues that the user may see.
  const isNew = queue && complete && may("MoveTasks", queue) && !queues?.some((q) => q.name === queue);
  return (
    <TargetForm
      {...dialog}
      title="Move tasks"
      verb="Move"
      done="Moved"
      blocked={!queue}
      loaded={loaded}
      needs="MoveTasks"
      leaveOut={[{ applies: (t) => t.queue === queue, why: "already in this queue" }]}
      plan={(tasks) =>
        inChunks(
          tasks.map((t) => t.id),
          (ids, request_id, signal) => post("tasks:move", { ids, queue, request_id }, signal),
        )
      }
    >
      <Field label="Queue" name="queue" hint={isNew ? "This creates a new queue." : "Each task keeps its ID, state and run time."}>
        <input required autofocus autocomplete="off" list={list} value={typed} onInput={(e) => setTyped(e.currentTarget.value)} />
      </Field>
      <datalist id={list}>
        {queues?.map((q) => (
          <option key={q.name} value={q.name} />
        ))}
      </datalist>
    </TargetForm>
  );
}
