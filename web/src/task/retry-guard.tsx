// The server refuses to retry a task that has an unmet dependency or has completed. These are the overrides for one task.

import { useState } from "preact/hooks";
import { finished } from "../filter";
import { toFailure } from "../http";
import { isSuspended } from "../journal/entries";
import type { Task } from "../schema";
import { Warning } from "../ui/basics";
import { listSteps } from "../workflow/steps";
import { useParents } from "./parents";

export const unmetDependency =
  "a task that it depends on did not complete, one whose failure it handles is no longer failed, or its failure was compensated";

export const isUnmetDependency = (refusal: { reason: string }) => refusal.reason === "dependency_failed";

/** A retry does not end a sleep or a wait. It runs such a task only if the task is also retrying a step. */
export const keepsWaiting = (t: Task) => (t.state === "blocked" || isSuspended(t)) && !t.failing_step;

/**
 * A task that was shown as completed runs again, and a cancelled one does unless it has been retried already. One that was shown as
 * unfinished does not, if it has finished since.
 */
export const unfinishedOnly = (shown: Task) => (shown.state === "cancelled" ? undefined : !finished(shown.state));

export const guardOf = (shown: Task, anyway = false) => ({ unfinished_only: unfinishedOnly(shown), keep_dependencies: !anyway });

/**
 * For the form that retries a task. Once the server has refused the retry for an unmet dependency, `anyway` is true: the form must then
 * show DependencyWarning, and its next request overrides the refusal.
 */
export function useRetryGuard(refused = false) {
  const [anyway, setAnyway] = useState(refused);
  const guarded = <T,>(shown: Task, send: (guard: ReturnType<typeof guardOf>) => Promise<T>) =>
    send(guardOf(shown, anyway)).catch((e) => {
      if (anyway || !isUnmetDependency(toFailure(e))) throw e;
      setAnyway(true);
      throw new Error("The task was not run.");
    });
  return { anyway, guarded };
}

export function DependencyWarning({ task }: { task: Task }) {
  const incomplete = useParents(task).flatMap((p) => (p.task && p.task.state !== "completed" ? [p.task] : []));
  return (
    <Warning>
      This task should not run: {unmetDependency}.{incomplete.length > 0 && ` These did not complete: ${listSteps(incomplete)}.`}
    </Warning>
  );
}
