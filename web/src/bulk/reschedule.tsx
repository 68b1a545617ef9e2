import { useState } from "preact/hooks";
import { post } from "../api";
import { toFailure } from "../http";
import type { Task } from "../schema";
import { displayZone, fromInput, unix } from "../time";
import { show } from "../ui/dialog";
import { Field } from "../ui/field";
import { chunks, mapParallel, type Step, type Target } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";

export const rescheduleTasks = (target: Target) => show((close) => <Reschedule target={target} close={close} />);

function Reschedule(dialog: DialogProps) {
  const loaded = useTarget(dialog.target, ["scheduled", "pending"]);
  const [time, setTime] = useState("");
  const [priority, setPriority] = useState("");
  const run_at = fromInput(time);
  const change = { ...(run_at && { run_at }), ...(priority && { priority: Number(priority) }) };
  // The API reschedules one task per request.
  const one = (id: string, request_id: string) =>
    post("tasks/{id}:reschedule", { id, ...change, request_id }).then(
      () => ({}),
      (e) => {
        const failure = toFailure(e);
        return failure.transient ? Promise.reject(failure) : { error: { code: failure.status, message: failure.message, reason: "" } };
      },
    );
  const plan = (tasks: Task[]): Step[] =>
    chunks(tasks).map((chunk) => async (request) => ({ results: await mapParallel(chunk, (t) => one(t.id, `${request}-${t.id}`)) }));
  const past = run_at && unix(run_at) < Date.now() / 1000;
  return (
    <TargetForm
      {...dialog}
      title="Reschedule tasks"
      verb="Reschedule"
      done="Rescheduled"
      blocked={!run_at && !priority}
      loaded={loaded}
      plan={plan}
    >
      <Field label="Run at" hint={past ? "This time is in the past: the tasks run now." : `In ${displayZone()}. Leave empty to keep it.`}>
        <input type="datetime-local" autofocus value={time} onInput={(e) => setTime(e.currentTarget.value)} />
      </Field>
      <Field label="Priority" hint="From 0 (lowest) to 9 (highest). Leave empty to keep it.">
        <input type="number" min="0" max="9" value={priority} onInput={(e) => setPriority(e.currentTarget.value)} />
      </Field>
    </TargetForm>
  );
}
