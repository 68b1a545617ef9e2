import { part, query } from "../api.js";
import type { ApiClient } from "../api-client.js";
import { outputSubject, valueSubject } from "../codec.js";
import { sleep } from "../duration.js";
import { RowlockError } from "../errors.js";
import { decodeRecorded } from "../values/recorded.js";
import type { Entry } from "./store.js";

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
  const decode = async (subject: string, base64 = ""): Promise<Uint8Array> =>
    base64 ? codec.decode(subject, new Uint8Array(Buffer.from(base64, "base64"))) : new Uint8Array();
  for (let pause = FIRST_PAUSE; !signal?.aborted;) {
    const path = `/tasks/${part(id)}/stream${query({ step, after, wait_seconds: WAIT })}`;
    const response = await link.call<Response>({ method: "GET", path, signal, wait: WAIT * 1000 }).catch((e) => {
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
