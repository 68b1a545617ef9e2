import { post } from "../api";
import { plural } from "../format";
import { toFailure } from "../http";
import { isSuspended } from "../journal/entries";
import type { Task } from "../schema";
import { isAsShown } from "../task/shown";
import { displayZone, fromInput, unix } from "../time";
import { useDraft } from "../ui/draft";
import { NumberField, TextField } from "../ui/field";
import { BulkForm, type DialogProps, useChosen } from "./form";
import { inChunks, type Plan } from "./run";

/** The API reschedules one task per request. This many requests are in flight at a time. */
const parallel = 4;

const isDueAsShown = (shown: Task, now: Task) => isAsShown(shown, now) && now.run_at === shown.run_at;

export function RescheduleTasks({ choice, ...dialog }: DialogProps) {
  const chosen = useChosen(choice, { states: ["scheduled", "pending"], same: isDueAsShown });
  const { values, bind } = useDraft({ time: "", priority: "" });
  const { time, priority } = values;
  const run_at = fromInput(time);
  const change = { ...(run_at && { run_at }), ...(priority && { priority: Number(priority) }) };
  const send: Plan["send"] = async (tasks, request, signal) => {
    const reschedule = ({ id }: Task) => post("tasks/{id}:reschedule", { id, ...change, request_id: `${request}-${id}` }, signal);
    const failures = await Promise.all(tasks.map((task) => reschedule(task).then(() => undefined, toFailure)));
    // Any other failure concerns only its task.
    const isForbidden = failures.every((f) => f?.status === 401 || f?.status === 403);
    const fatal = failures.find((f) => f?.transient || isForbidden);
    if (fatal) throw fatal;
    return { results: failures.map((f) => ({ error: f && { code: f.status, message: f.message, reason: f.reason } })) };
  };
  const sleeping = chosen.data?.filter(isSuspended).length ?? 0;
  const past = run_at && unix(run_at) < Date.now() / 1000;
  return (
    <BulkForm
      {...dialog}
      title="Reschedule tasks"
      verb="Reschedule"
      done="Rescheduled"
      blocked={!run_at && !priority}
      chosen={chosen}
      needs="RescheduleTask"
      leaveOut={[{ applies: (t) => !run_at && t.priority === change.priority, why: "the priority is the same" }]}
      split={(tasks) => inChunks(tasks, parallel)}
      send={send}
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
    </BulkForm>
  );
}
