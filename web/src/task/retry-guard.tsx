// The server refuses to retry a task that has an unmet dependency, has lost its unique key or has completed. These are the overrides for one task.

import { useState } from "preact/hooks";
import { finished } from "../filter";
import { toFailure } from "../http";
import { isSuspended } from "../journal/entries";
import type { Task } from "../schema";
import { Warning } from "../ui/basics";
import { listSteps } from "../workflow/steps";
import { useParents } from "./parents";

/** Why the guard refuses a task, by the reason in the API's error. */
export const guardTexts: Record<string, string | undefined> = {
  dependency_failed:
    "a task that it depends on did not complete, one whose failure it handles is no longer failed, or its failure was compensated",
  unique_taken: "another task holds its unique key, so retry it again once the key is free",
  outdated: "a later task has replaced or debounced it, so its payload is outdated",
};

/** Whether a refusal has an override. Only the plain retry of a dead letter can run beside the holder of its key. */
export const canOverride = (reason: string, shown: Task, corrects = false) =>
  reason === "unique_taken" ? shown.state === "dead_letter" && !corrects : guardTexts[reason] !== undefined;

/** A retry does not end a sleep or a wait. It runs such a task only if the task is also retrying a step. */
export const keepsWaiting = (t: Task) => (t.state === "blocked" || isSuspended(t)) && !t.failing_step;

/**
 * A task that was shown as completed runs again, and a cancelled one does unless it has been retried already. One that was shown as
 * unfinished does not, if it has finished since.
 */
export const unfinishedOnly = (shown: Task) => (shown.state === "cancelled" ? undefined : !finished(shown.state));

/** A replaced task needs the same override as a completed one. Only a form for that one task sends it. */
export const guardOf = (shown: Task, anyway = false) => ({
  unfinished_only: shown.reason === "replaced" ? false : unfinishedOnly(shown),
  keep_dependencies: !anyway,
});

/**
 * For the form that retries a task. Once the guard has refused the retry, `anyway` is true: the form must then show a GuardWarning for
 * `reason`, and its next request overrides the refusal.
 */
export function useRetryGuard({ refused = "", corrects = false } = {}) {
  const [reason, setReason] = useState(refused);
  const anyway = reason !== "";
  const guarded = <T,>(shown: Task, send: (guard: ReturnType<typeof guardOf>) => Promise<T>) =>
    send(guardOf(shown, anyway)).catch((e) => {
      if (anyway || !canOverride(toFailure(e).reason, shown, corrects)) throw e;
      setReason(toFailure(e).reason);
      throw new Error("The task was not run.");
    });
  return { anyway, reason, guarded };
}

export function GuardWarning({ task, reason }: { task: Task; reason: string }) {
  const incomplete = useParents(task).flatMap((p) => (p.task && p.task.state !== "completed" ? [p.task] : []));
  const namesParents = reason === "dependency_failed" && incomplete.length > 0;
  return (
    <Warning>
      This task should not run: {guardTexts[reason]}.{namesParents && ` These did not complete: ${listSteps(incomplete)}.`}
    </Warning>
  );
}
