// Decodes a task that the server has leased into the task that its handler sees.

import { fromApi } from "../api.js";
import { type Codec, payloadSubject, resultSubject } from "../codec.js";
import { messageOf, RowlockError } from "../errors.js";
import { payloadKind } from "../info.js";
import type { Terms } from "../steps/store.js";
import { readHints, splitLabels } from "../values/hints.js";
import { contentOf, isDropped } from "../values/json.js";
import { retryDelayOf } from "./outcome.js";
import { connect, type Parent, type RunningTask, type Surroundings, type TaskData } from "./running.js";

/** A leased task in the API's form. The server may omit empty fields. */
export interface LeasedTask extends Terms {
  id: string;
  token: string;
  queue: string;
  kind: string;
  payload?: string;
  attempt?: number;
  max_attempts?: number;
  priority?: number;
  timeout_seconds?: number;
  enqueued_at: string;
  labels?: Record<string, string>;
  trace_context?: string;
  fair_key?: string;
  worker_deaths?: number;
  max_worker_deaths?: number;
  /** The task has been leased before. */
  redelivered?: boolean;
  related?: {
    parents?: { task_id: string; result?: string; result_json?: unknown; result_omitted?: boolean }[];
    failure?: { kind?: string } | null;
  } | null;
}

/** Decodes a leased task for its handler. `fetchResult` reads a result that the lease omits, in base64. */
export async function runningTask(
  codec: Codec,
  given: LeasedTask,
  surroundings: Surroundings,
  fetchResult: (id: string) => Promise<string | undefined>,
  handlesFailures = false,
): Promise<RunningTask> {
  // Only a declared failure handler may open another kind's ciphertext.
  const kind = handlesFailures ? payloadKind({ kind: given.kind, ...given.related }) : given.kind;
  const { refusePlain = false } = surroundings;
  const { labels, hints } = splitLabels(given.labels);
  const parents: Parent[] = [];
  const data: { -readonly [K in keyof TaskData]: TaskData[K] } = {
    id: given.id,
    queue: given.queue,
    kind: given.kind,
    bytes: given.payload
      ? await decodeStored(codec, payloadSubject(kind), given.payload, "the payload", refusePlain)
      : new Uint8Array(),
    token: given.token,
    attempt: given.attempt ?? 0,
    maxAttempts: given.max_attempts ?? 0,
    priority: given.priority ?? 0,
    timeout: Math.round((given.timeout_seconds ?? 0) * 1e6) / 1e3,
    enqueuedAt: new Date(given.enqueued_at),
    labels,
    workerDeaths: given.worker_deaths ?? 0,
    parents,
  };
  if (given.trace_context) data.traceContext = given.trace_context;
  if (given.fair_key) data.fairKey = given.fair_key;
  if (given.related) {
    const { parents: list = [], ...origin } = given.related;
    Object.assign(data, fromApi(origin));
    // result_json is ignored because it rounds large integers.
    for (const { result: leased, result_json: _, ...p } of list) {
      const result = p.result_omitted ? await fetchResult(p.task_id).catch(unlessUnreadable) : leased;
      const what = `the result of its dependency ${p.task_id}`;
      const parent = { ...fromApi(p), resultOmitted: p.result_omitted === true && !result } as Parent;
      const bytes = result && (await decodeStored(codec, resultSubject(p.task_id), result, what, refusePlain));
      if (isDropped(bytes)) parent.resultDropped = true;
      else if (bytes) parent.result = contentOf(bytes);
      parents.push(parent);
    }
  }
  return connect(data, hints ? await readHints(codec, hints) : undefined, surroundings);
}

/** Ignores a result that is gone or forbidden, because the handler may not need it. */
function unlessUnreadable(error: unknown): undefined {
  if (!RowlockError.is(error, "not_found") && !RowlockError.is(error, "denied")) throw error;
}

/** Decodes base64 from the server with the codec. */
export async function decodeStored(
  codec: Codec,
  subject: string,
  base64: string,
  what: string,
  refusePlain: boolean,
): Promise<Uint8Array> {
  const data = new Uint8Array(Buffer.from(base64, "base64"));
  try {
    const plain = await codec.decode(subject, data);
    if (refusePlain && Buffer.compare(plain, data) === 0) {
      throw new RowlockError("invalid", "this worker accepts encrypted tasks only", { reason: "plain" });
    }
    return plain;
  } catch (cause) {
    const reason = RowlockError.is(cause) ? cause.reason : undefined;
    const code = retryDelayOf(cause) === undefined ? "invalid" : "unavailable";
    throw new RowlockError(code, `${what} can't be decoded: ${messageOf(cause)}`, { reason, cause });
  }
}
