// The buttons of a task's page.

import { Ban, CalendarClock, CopyPlus, FolderInput, Pencil, Play, RotateCcw, Trash2, Undo2 } from "lucide";
import { post } from "../api";
import { Choice } from "../bulk/choice";
import { EditTasks } from "../bulk/edit";
import { showFor } from "../bulk/form";
import { MoveTasks } from "../bulk/move";
import { RescheduleTasks } from "../bulk/reschedule";
import { finished } from "../filter";
import { toFailure } from "../http";
import { isSuspended } from "../journal/entries";
import { go, href } from "../route";
import type { Task, TaskResult } from "../schema";
import { correctTask, taskLike } from "../task-form";
import { ActionButton } from "../ui/action";
import { Button, Warning } from "../ui/basics";
import { ask, Form, show } from "../ui/dialog";
import { note } from "../ui/notes";
import { cancelTask } from "./cancel";
import { findDependents, useDependents } from "./dependents";
import { onlyResult } from "./result";
import { canOverride, GuardWarning, guardOf, useRetryGuard } from "./retry-guard";
import { requireAsShown } from "./shown";

async function change(action: "retry" | "delete", task: Task, request_id: string, options = {}) {
  await requireAsShown(task, request_id);
  const result = onlyResult(await post(`tasks:${action}`, { ids: [task.id], request_id, ...options }));
  if (action === "delete") go(href("tasks"));
  else if (result?.new_id) go(href(["tasks", result.new_id]));
  return result;
}

const retryText = (result: TaskResult | undefined) => (result?.new_id ? "Enqueued a new task" : "Retried the task");

/** Confirms the retry of a finished task, of a step with dependents, or of a task that the guard has `refused` for that reason. */
function RetryForm({ task, refused, close }: { task: Task; refused: string; close: () => void }) {
  const copies = finished(task.state);
  const { anyway, reason, guarded } = useRetryGuard({ refused });
  const dependents = useDependents([task]);
  const run = async (request: string) => {
    const result = await guarded(task, (guard) => change("retry", task, request, guard));
    await dependents.retry(request);
    return result;
  };
  return (
    <Form
      title={reason === "dependency_failed" ? "Run this task without its dependency?" : "Run this task again?"}
      action={anyway ? "Run anyway" : "Run again"}
      danger={anyway || copies}
      blocked={dependents.loading}
      run={run}
      done={retryText}
      close={close}
    >
      {anyway && <GuardWarning task={task} reason={reason} />}
      {task.state === "completed" && <p>This task has completed. A new task repeats its work, including its side effects.</p>}
      {task.state === "cancelled" && <p>This task was cancelled. A new task is enqueued to do its work.</p>}
      {task.reason === "replaced" && <Warning>A newer task or a backfill has replaced this task, so its payload may be outdated.</Warning>}
      {dependents.offer}
    </Form>
  );
}

export function TaskActions({ task }: { task: Task }) {
  const { id, state, queue } = task;
  const suspended = isSuspended(task); // the server refuses to run it before its wait ends, unless it is retrying a step
  const retriesStep = suspended && Boolean(task.failing_step);
  const retry = retriesStep ? "Retry the step now" : state === "scheduled" ? "Run now" : "Retry";
  const notStarted = state === "scheduled" || state === "blocked" || state === "pending";
  const choice = new Choice().only([task]);
  const confirmRetry = (refused = "") => show((close) => <RetryForm task={task} refused={refused} close={close} />);
  const runRetry = async (request: string) => {
    if ((await findDependents([task])).length > 0) return confirmRetry();
    await change("retry", task, request, guardOf(task)).then(
      (result) => note(retryText(result)),
      (e) => (canOverride(toFailure(e).reason, task) ? confirmRetry(toFailure(e).reason) : Promise.reject(e)),
    );
  };
  const requeue = () =>
    ask({
      title: "Requeue this task?",
      text:
        task.max_worker_deaths === 1
          ? "Its worker loses the lease. The task allows only one worker death, so it becomes a dead letter if it has started."
          : "Its worker loses the lease, and the task runs again. This does not count as an attempt.",
      action: "Requeue",
      run: async (request_id) => {
        await requireAsShown(task, request_id);
        const result = onlyResult(await post("tasks:reset", { ids: [id], request_id }));
        note(result?.dead_letter ? "The task is now a dead letter" : "Requeued the task");
      },
    });
  const remove = () =>
    ask({
      title: "Delete this task?",
      text: "The task, its payload and its errors will be deleted permanently.",
      action: "Delete",
      danger: true,
      run: (request) => change("delete", task, request, { only_state: state }),
      done: "Deleted the task",
    });
  return (
    <>
      {finished(state) && (
        <Button needs="RetryTasks" queue={queue} icon={RotateCcw} onClick={() => confirmRetry()}>
          Run again
        </Button>
      )}
      {((state === "scheduled" && !suspended) || retriesStep || state === "dead_letter") && (
        <ActionButton
          key={retry}
          needs="RetryTasks"
          queue={queue}
          icon={state === "scheduled" ? Play : RotateCcw}
          look="main"
          run={runRetry}
        >
          {retry}
        </ActionButton>
      )}
      {notStarted && (
        <Button needs="EditTasks" queue={queue} icon={Pencil} onClick={() => showFor(choice, EditTasks)}>
          Edit
        </Button>
      )}
      {(state === "scheduled" || state === "pending") && (
        <Button
          needs="RescheduleTask"
          queue={queue}
          icon={CalendarClock}
          aria-label="Reschedule"
          title="Reschedule"
          onClick={() => showFor(choice, RescheduleTasks)}
        />
      )}
      {(notStarted || state === "dead_letter") && (
        <Button
          needs="MoveTasks"
          queue={queue}
          icon={FolderInput}
          aria-label="Move"
          title="Move to another queue"
          onClick={() => showFor(choice, MoveTasks)}
        />
      )}
      {state !== "running" && !suspended && (
        <Button needs="CorrectTasks" queue={queue} icon={Pencil} onClick={() => correctTask(task)}>
          Edit and run
        </Button>
      )}
      <Button needs="Enqueue" queue={queue} icon={CopyPlus} onClick={() => taskLike(task)}>
        Enqueue a copy
      </Button>
      {state === "running" && (
        <Button needs="ResetTasks" queue={queue} icon={Undo2} onClick={requeue}>
          Requeue
        </Button>
      )}
      {!finished(state) && (
        <Button needs="CancelTasks" queue={queue} icon={Ban} onClick={() => cancelTask(task)}>
          Cancel
        </Button>
      )}
      {state !== "running" && (
        <Button needs="DeleteTasks" queue={queue} icon={Trash2} aria-label="Delete" title="Delete" onClick={remove} />
      )}
    </>
  );
}
