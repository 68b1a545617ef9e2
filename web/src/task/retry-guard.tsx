// Keeps a retry from doing more than the page showed: running a task whose dependency has failed, or copying a task that has finished
// since. The server enforces both. Every retry in the dashboard takes its options from here.

import { TriangleAlert } from "lucide";
import type { ComponentChildren } from "preact";
import { get } from "../api";
import { finished } from "../filter";
import type { Task } from "../schema";
import { Icon } from "../ui/icon";
import { listSteps } from "../workflow/steps";
import { useParents } from "./parents";

export const dependencyFailed = (t: Task) => t.reason === "dependency_failed";

/** A dead letter keeps the list of the tasks that it was waiting for. */
const expiredBlocked = (t: Task) => t.state === "dead_letter" && t.reason === "expired" && t.depends_on.length > 0;

/** Whether a task ended while it waited for its dependencies, which an unguarded retry would ignore. */
export const endedBlocked = (t: Task) => dependencyFailed(t) || expiredBlocked(t);

/** Returns a task's current version. It throws if the task has finished since it was shown. */
export async function readAgain(shown: Task): Promise<Task> {
  const { task } = await get("tasks/{id}", { id: shown.id });
  if (finished(task.state) && !finished(shown.state)) {
    throw new Error(`Task ${task.id} is ${task.state}: it has already finished, so it was not run again.`);
  }
  return task;
}

/** Returns the options for retrying one task. If it was shown as ended while blocked, the user must have seen DependencyWarning. */
export function guardOne(shown: Task): { keep_dependencies?: true; unfinished_only?: true } {
  return finished(shown.state) ? {} : { unfinished_only: true, ...(!endedBlocked(shown) && { keep_dependencies: true }) };
}

export const Warning = ({ children }: { children: ComponentChildren }) => (
  <div class="problem">
    <Icon of={TriangleAlert} />
    <div>{children}</div>
  </div>
);

/** For a dialog that forces one task to run. */
export function DependencyWarning({ task }: { task: Task }) {
  if (finished(task.state)) return <CopyWarning task={task} />;
  if (expiredBlocked(task)) {
    return (
      <Warning>
        This task expired while it waited for other tasks. It waits again for those that have not ended, but runs anyway if one has failed,
        or has completed although this task handles its failure.
      </Warning>
    );
  }
  if (!dependencyFailed(task)) return null;
  return <Warning>A task that this one depends on did not complete. Unless that task has been retried, this one runs anyway.</Warning>;
}

/** A finished task is repeated by a copy, which has no dependencies. */
function CopyWarning({ task }: { task: Task }) {
  const parents = useParents(task);
  if (parents.length === 0) return null;
  const incomplete = parents.flatMap((p) => (p.task && p.task.state !== "completed" ? [p.task] : []));
  return (
    <Warning>
      The new task runs at once, without this task's dependencies.
      {incomplete.length > 0 && ` These did not complete: ${listSteps(incomplete)}.`}
    </Warning>
  );
}

/** For a dialog that retries many tasks. */
export const DependencyRemark = () => (
  <p>
    A task whose dependency failed is skipped, unless that dependency is retried too. A task that expired while it was blocked is skipped in
    the same way, and both are if they handle the failure of a task that has completed.
  </p>
);
