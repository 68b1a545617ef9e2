// A change applies only to a task that is still as the user saw it. The API has few such preconditions, so the task is read first.

import { get } from "../api";
import { word } from "../format";
import type { Task } from "../schema";

export const isAsShown = (shown: Task, now: Task) => now.state === shown.state && now.queue === shown.queue;

/** The request that has passed its check. If it is repeated after a lost response, the task may show the request's own change. */
let checked = "";

/** Call it before a request for one task. It throws if the task has changed. */
export async function requireAsShown(shown: Task, requestID: string) {
  if (requestID === checked) return;
  const { task } = await get("tasks/{id}", { id: shown.id, omit_payload: true });
  if (!isAsShown(shown, task))
    throw new Error(`Nothing was done, because the task has changed. Its state is now “${word(task.state)}”, in queue ${task.queue}.`);
  checked = requestID;
}
