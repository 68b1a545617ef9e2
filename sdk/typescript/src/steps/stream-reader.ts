import { part, query } from "../api.js";
import type { ApiClient } from "../api-client.js";
import { outputSubject, valueSubject } from "../codec.js";
import { sleep } from "../duration.js";
import { isUnimplemented, RowlockError } from "../errors.js";
import { type ApiTask, hasEnded } from "../info.js";
import { decodeRecorded } from "../values/recorded.js";
import { type Entry, isBackoff, type Page, RETRY_SUFFIX } from "./store.js";

/** A change to the text of a step's stream. To resume after an event, pass its `position` as `after`. */
export type StreamEvent<Value = unknown> =
  /** Append the text. */
  | { type: "text"; text: string; position: string }
  /** The step starts over, so discard the text. */
  | { type: "restart"; position: string }
  /** The step's recorded value, which replaces the text. It is the last event. */
  | { type: "result"; value: Value; position: string };

interface ApiEvent {
  type: string;
  position: string;
  data?: string;
  entry?: Entry;
}

interface Response {
  task_id: string;
  position: string;
  events: ApiEvent[];
}

/** How long the server holds a request, in seconds. */
const WAIT = 30;
const FIRST_PAUSE = 50;
const LONGEST_PAUSE = 1_000;

/** Yields the events of a step's stream until its result, or until the signal is aborted. */
export async function* readStream(
  { link, codec }: ApiClient,
  id: string,
  step: string,
  { after = "", signal }: { after?: string | undefined; signal?: AbortSignal | undefined },
): AsyncGenerator<StreamEvent, void, undefined> {
  if (typeof step !== "string" || !step) throw new RowlockError("invalid", "a stream requires the name of its step");
  const get: Get = (path, wait) => link.call({ method: "GET", path: `/tasks/${part(id)}${path}`, signal, wait });
  const decode = async (subject: string, base64 = ""): Promise<Uint8Array> =>
    base64 ? codec.decode(subject, new Uint8Array(Buffer.from(base64, "base64"))) : new Uint8Array();
  for (let pause = FIRST_PAUSE; !signal?.aborted; ) {
    const response = await read(get, step, after).catch((e) => {
      if (!signal?.aborted && !RowlockError.is(e, "unavailable") && !RowlockError.is(e, "overloaded")) throw e;
    });
    if (!response) {
      await sleep(pause, signal);
      pause = Math.min(2 * pause, LONGEST_PAUSE);
      continue;
    }
    for (const { type, position, data, entry } of response.events) {
      if (signal?.aborted) return;
      if (type === "restart") yield { type, position };
      if (type === "text")
        yield { type, position, text: Buffer.from(await decode(outputSubject(response.task_id), data)).toString() };
      if (type === "result" && entry) {
        yield { type, position, value: decodeRecorded(await decode(valueSubject(entry), entry.value)) };
        return;
      }
    }
    [after, pause] = [response.position, FIRST_PAUSE];
  }
}

/** Requests a path below the task's. */
type Get = <T>(path: string, wait?: number) => Promise<T>;

/** Waits for events. It returns undefined if the servers have no streams, and the step has no result yet. */
async function read(get: Get, step: string, after: string): Promise<Response | undefined> {
  try {
    return await get<Response>(`/stream${query({ step, after, wait_seconds: WAIT })}`, WAIT * 1000);
  } catch (e) {
    if (!RowlockError.is(e) || (e.reason !== "no_such_path" && !isUnimplemented(e))) throw e;
  }
  const { task } = await get<{ task: ApiTask }>("?omit_payload=true");
  if (task.redacted) throw new RowlockError("denied", "reading a stream requires the reader role on the task's queue");
  const entries: Entry[] = [];
  for (let more = true; more; ) {
    const { journal } = await get<{ journal?: Page | null }>(`/steps${query({ after: entries.at(-1)?.number })}`);
    entries.push(...(journal?.entries ?? []));
    more = journal?.more === true;
  }
  const entry = resultIn(task, entries, step);
  return entry && { task_id: task.id, position: after, events: [{ type: "result", position: after, entry }] };
}

/** Returns the entry of a step that has its value, and throws if it never will. */
function resultIn(task: ApiTask, entries: Entry[], step: string): Entry | undefined {
  const ended = (reason: string, text: string): Error =>
    new RowlockError("state", `step ${JSON.stringify(step)} ${text}`, { reason });
  const entry = entries.find((e) => e.kind === "step" && e.name === step);
  if (entry?.state === "done" && entry.value_omitted)
    throw ended("value_omitted", "has a value that its finished task no longer keeps");
  if (entry?.state === "done") return entry;
  if (entry?.state === "cancelled") throw ended("step_cancelled", "was cancelled");
  const stands = entry?.state === "failed" && !entry.reopened && (entry.by_operator || !entry.provisional);
  if (stands && !entries.some((e) => e.name === step + RETRY_SUFFIX && isBackoff(e)))
    throw ended("step_failed", `failed: ${entry.error}`);
  if (task.state && hasEnded(task.state))
    throw ended("task_ended", `has no result, and task ${task.id} is ${task.state}`);
  return undefined;
}
