// The dialog that cancels a task, at once or after a grace period.

import { post } from "../api";
import { isSuspended } from "../journal/entries";
import type { Task } from "../schema";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { NumberField } from "../ui/field";
import { onlyResult } from "./result";
import { requireAsShown } from "./shown";

export const cancelTask = (task: Task) => show((close) => <CancelForm task={task} close={close} />);

function effect(task: Task, graceful: boolean): string {
  if (graceful) return "The handler is told of the cancellation, and may compensate until the grace period ends.";
  if (task.state === "running") return `Worker ${task.worker_id} will be told to stop.`;
  return isSuspended(task)
    ? "The task will not resume. Its unfinished children are cancelled, and tasks that require it to complete will not run."
    : "The task will not run, nor will tasks that require it to complete.";
}

function CancelForm({ task, close }: { task: Task; close: () => void }) {
  const { values, bind } = useDraft({ grace: "" });
  const canCompensate = task.state === "running" || (task.state !== "dead_letter" && Boolean(task.journal?.total));
  const seconds = Number(values.grace);
  const run = async (request_id: string) => {
    await requireAsShown(task, request_id);
    onlyResult(await post("tasks:cancel", { ids: [task.id], grace_seconds: seconds || undefined, request_id }));
  };
  const done = seconds > 0 ? "Requested the cancellation" : "Cancelled the task";
  return (
    <Form title="Cancel this task?" action="Cancel the task" danger done={done} run={run} close={close}>
      <p class="wrap">{effect(task, seconds > 0)}</p>
      {canCompensate && (
        <NumberField
          label="Grace period (seconds)"
          name="grace_seconds"
          hint="Time to undo recorded steps. Leave empty to cancel at once."
          fractions
          zero
          {...bind("grace")}
        />
      )}
    </Form>
  );
}
