// The work that a handler adds is a follow-up of its task, which the servers recognize by the handler's lease.
import { currentTask } from "../worker/running.js";

/** Adds the lease of the current task, if any, to a new task or batch. */
export function withLease<Message extends object>(message: Message): Message {
  const running = currentTask();
  if (!running) return message;
  return { ...message, added_by: { task_id: running.id, token: running.token } };
}
