import { post } from "../api";
import { plural } from "../format";
import { toFailure } from "../http";
import { isSuspended } from "../journal/entries";
import type { Task } from "../schema";
import { isAsShown } from "../task/shown";
import { displayZone, fromInput, unix } from "../time";
import { show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { NumberField, TextField } from "../ui/field";
import { fewTasks, hasConditions, parallel, type Target } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";

export const rescheduleTasks = (target: Target) => show((close) => <Reschedule target={target} close={close} />);

const isDueAsShown = (shown: Task, now: Task) => isAsShown(shown, now) && now.run_at === shown.run_at;

function Reschedule(dialog: DialogProps) {
  const loaded = useTarget(dialog.target, { states: ["scheduled", "pending"], same: isDueAsShown });
  const { values, bind } = useDraft({ time: "", priority: "" });
  const { time, priority } = values;
  const run_at = fromInput(time);
  const change = { ...(run_at && { run_at }), ...(priority && { priority: Number(priority) }) };
  // The API reschedules one task per request, so it reports the refusal of a task as the failure of the request.
  const reschedule = ({ id }: Task, request_id: string, signal: AbortSignal) =>
    post("tasks/{id}:reschedule", { id, ...change, request_id }, signal).then(
      () => ({ results: [{}] }),
      (e) => {
        const { transient, status, message, reason } = toFailure(e);
        if (transient || status === 401 || status === 403) throw e;
        return { results: [{ error: { code: status, message, reason } }] };
      },
    );
  const sleeping = loaded.data?.filter(isSuspended).length ?? 0;
  const past = run_at && unix(run_at) < Date.now() / 1000;
  return (
    <TargetForm
      {...dialog}
      title="Reschedule tasks"
      verb="Reschedule"
      done="Rescheduled"
      blocked={!run_at && !priority}
      loaded={loaded}
      needs="RescheduleTask"
      leaveOut={[{ applies: (t) => !run_at && t.priority === change.priority, why: "the priority is the same" }]}
      plan={(tasks) => tasks.map((task) => ({ tasks: [task], send: (_, request, signal) => reschedule(task, request, signal) }))}
      pace={{ parallel, checked: hasConditions(dialog.target.search) ? fewTasks : parallel }} // such a check scans the queue
    >
      {sleeping > 0 && (
        <p>
          <b>{plural(sleeping, "task is", "tasks are")} sleeping.</b> A new run time ends the sleep at that time, and the next step runs.
        </p>
      )}
      <TextField
        label="Run at"
        hint={past ? "This time is in the past: the tasks run now." : `In ${displayZone()}. Leave empty to keep it.`}
        type="datetime-local"
        {...bind("time")}
      />
      <NumberField
        label="Priority"
        hint="From 0 (lowest) to 9 (highest). Leave empty to keep it."
        zero
        problem={Number(priority) > 9 && "must be 0 to 9."}
        {...bind("priority")}
      />
    </TargetForm>
  );
}
