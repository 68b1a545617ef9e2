import { useId, useState } from "preact/hooks";
import { post } from "../api";
import { useGet } from "../query";
import { show } from "../ui/dialog";
import { Field } from "../ui/field";
import { chunks, editable, type Target } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";

export const moveTasks = (target: Target) => show((close) => <Move target={target} close={close} />);

function Move(dialog: DialogProps) {
  const loaded = useTarget(dialog.target, editable);
  const [typed, setTyped] = useState("");
  const queue = typed.trim();
  const queues = useGet("queues", { limit: 1000 }, { every: 30_000 }).data?.queues;
  const list = useId();
  const isNew = queue && queues && !queues.some((q) => q.name === queue);
  return (
    <TargetForm
      {...dialog}
      title="Move tasks"
      verb="Move"
      done="Moved"
      blocked={!queue}
      loaded={loaded}
      plan={(tasks) => chunks(tasks.map((t) => t.id)).map((ids) => (request_id) => post("tasks:move", { ids, queue, request_id }))}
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
