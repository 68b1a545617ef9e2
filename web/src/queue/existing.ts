import { get } from "../api";
import { toFailure } from "../http";

/** Call it before a change to a queue, because the server creates the queue that a change names. It throws if the queue is gone. */
export async function requireQueue(name: string) {
  try {
    await get("queues/{name}", { name });
  } catch (e) {
    throw toFailure(e).status === 404 ? new Error(`The queue ${name} has been deleted, so nothing was changed.`) : e;
  }
}
