// The reason "expired" covers both a TTL and give_up_after. Only the task's times tell them apart.

import { died, duration } from "../format";
import type { Task, TaskError } from "../schema";
import { unix } from "../time";

/** Why a task became a dead letter. */
export function whyDead(task: Task): string {
  if (task.reason !== "expired") return died(task.reason);
  const gaveUp = task.give_up_at && unix(task.give_up_at) <= unix(task.finished_at);
  return gaveUp ? `Gave up after ${duration(task.give_up_after_seconds ?? 0)}` : "Expired before it started";
}

/** An error's text for a page. A worker with payload keys puts only the type into the message, and encrypts the rest. */
export function errorText({ message, detail, detail_dropped }: { message: string; detail?: string; detail_dropped?: boolean }): string {
  if (detail) return `${message}\n\nThe full text is encrypted. To read it, run 'rowlock task get' with --payload-keys.`;
  return detail_dropped ? `${message}\n\nThe full text was encrypted, and was not kept.` : message;
}

/** A task's last error. If it gave up while it retried a step, that is the step's error. */
export function lastError(task: Task): TaskError | undefined {
  const ofTask = task.errors.at(-1);
  const ofStep = task.reason === "expired" ? task.step_errors?.at(-1) : undefined;
  return unix(ofStep?.at) > unix(ofTask?.at) ? ofStep : ofTask;
}
