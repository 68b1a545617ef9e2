// The lease that makes the work which a handler adds a follow-up of its task.

import { currentTask } from "./worker/running.js";

const LEASE = /,"added_by":\{[^}]*\}/g;

/** Adds the lease of the current task, if any, to a new task or batch. It is the last field, as `withoutLeases` expects. */
export function withLease(message: object): object {
  const running = currentTask();
  return running ? { ...message, added_by: { task_id: running.id, token: running.token } } : message;
}

/** Removes the leases from the JSON of tasks. */
export function withoutLeases(tasks: string): string {
  return tasks.replace(LEASE, "");
}
