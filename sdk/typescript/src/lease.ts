// The lease that makes the work which a handler adds a follow-up of its task.

import { RowlockError } from "./errors.js";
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

/** Reports whether an error is that of an older server, which does not know the field of the lease. */
export function rejectsLease(e: unknown): boolean {
  return RowlockError.is(e, "invalid") && e.message.includes("added_by");
}

/** Sends a request whose tasks or batch pass through `mark`. If the server rejects the lease, it sends the request without it. */
export async function sendWithLease<T>(send: (mark: (message: object) => object) => Promise<T>): Promise<T> {
  try {
    return await send(withLease);
  } catch (e) {
    if (!rejectsLease(e)) throw e;
    return send((message) => message);
  }
}
