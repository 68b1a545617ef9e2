// The servers' retry guard, for the test client.
import { errorOf, Grpc } from "../errors.js";
import { hasEnded } from "../info.js";
import type { Stored } from "./records.js";

/** The fields of a request that the guard reads. */
export interface ApiRetry {
  ids?: string[];
  keep_dependencies?: boolean;
  unfinished_only?: boolean;
}

/** What the guard knows about a task's surroundings. */
export interface RetryContext {
  tasks: ReadonlyMap<string, Stored>;
  dependents: Stored[];
  /** The task that has its unique key. */
  holder: Stored | undefined;
  isOutdated: boolean;
}

/** Throws if the guard refuses to retry a task. */
export function guardRetry(
  t: Stored,
  { tasks, dependents, holder, isOutdated }: RetryContext,
  request: ApiRetry,
): void {
  const refuse = (reason: string, why: string, override = "keep_dependencies"): Error =>
    errorOf({
      code: reason === "unique_taken" ? Grpc.ALREADY_EXISTS : Grpc.FAILED_PRECONDITION,
      reason,
      message: `task ${t.id} is ${t.state}: ${why}: retry it with ${override}=false`,
    });

  const { keep_dependencies = true, unfinished_only } = request;
  if (t.state === "cancelled" && (t.reason === "replaced" || isOutdated) && unfinished_only !== false)
    throw refuse("wrong_state", "a newer task has replaced it, so it was not run again", "unfinished_only");
  if ((t.state === "completed" && unfinished_only !== false) || (t.state === "cancelled" && unfinished_only))
    throw refuse("wrong_state", "it has already finished, so it was not run again", "unfinished_only");
  if (!hasEnded(t.state) || !keep_dependencies) return;
  if (!dependenciesMet(t, tasks, dependents, request))
    throw refuse("dependency_failed", "it was not retried, because it has an unmet dependency");
  if (t.state !== "dead_letter") return;
  if (isOutdated) throw refuse("outdated", "it was not retried, because a later task has replaced or debounced it");
  if (holder && holder !== t)
    throw refuse("unique_taken", `it was not retried, because task ${holder.id} holds its unique key`);
}

/** A dead letter can wait for a parent again, but a copy cannot. */
function dependenciesMet(
  t: Stored,
  tasks: ReadonlyMap<string, Stored>,
  dependents: Stored[],
  request: ApiRetry,
): boolean {
  if (t.failure) return tasks.get(t.failure.task_id)?.state === "dead_letter";
  if (t.workflow_id && dependents.some((step) => tasks.has(step.id) && compensates(step, t))) return false;
  return t.dependencies.every(({ task_id, when }) => {
    const parent = tasks.get(task_id)?.state ?? "cancelled";
    const isCopied = request.ids?.includes(task_id) && (parent !== "completed" || request.unfinished_only === false);
    if (t.state !== "dead_letter" && (!hasEnded(parent) || isCopied)) return false;
    return !hasEnded(parent) || when !== (parent === "completed" ? "failure" : "success");
  });
}

/** Whether a step undoes another task's work because of the failure of `t`, or has done so. */
function compensates(step: Stored, t: Stored): boolean {
  if (step.workflow_id !== t.workflow_id || step.state === "dead_letter" || step.state === "cancelled") return false;
  const undoes = step.dependencies.some(({ when }) => when === "success");
  return undoes && step.dependencies.some(({ task_id, when }) => task_id === t.id && when === "failure");
}
