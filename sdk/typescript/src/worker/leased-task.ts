// Decodes a task that the server has leased into the task that its handler sees.

import { fromApi, toMilliseconds } from "../api.js";
import { payloadKind } from "../api-task.js";
import { type Codec, payloadSubject, resultSubject } from "../codec.js";
import { messageOf, RowlockError } from "../errors.js";
import type { Terms } from "../steps/store.js";
import { readHints, splitLabels } from "../values/hints.js";
import { contentOf, isDropped } from "../values/json.js";
import { retryDelayOf } from "./causes.js";
import type { Parent, RunningTask } from "./running.js";
import { connect, type Surroundings, type TaskData } from "./surroundings.js";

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
  /** The cluster's feature level when it granted the lease. */
  feature_level?: number;
  related?: {
    parents?: ApiParent[];
    failure?: { kind?: string } | null;
  } | null;
}

/** A dependency in a lease. */
interface ApiParent {
  task_id: string;
  result?: string;
  result_json?: unknown;
  result_omitted?: boolean;
}

/** How stored values are opened. */
export interface Decoder {
  readonly codec: Codec;
  /** Rejects data that the codec has not encoded. */
  readonly refusePlain?: boolean | undefined;
}

/** How a leased task is opened. */
export interface TaskDecoder extends Decoder {
  /** The task goes to a declared failure handler. Only that may open the payload of another kind. */
  readonly handlesFailures?: boolean | undefined;
  /** Reads the result of a dependency that the lease omits, in base64. */
  fetchResult(id: string): Promise<string | undefined>;
}

/** A value as the server has it. */
interface Stored {
  subject: string;
  base64: string;
  /** Names it in errors. */
  what: string;
}

type Writable<T> = { -readonly [K in keyof T]: T[K] };

/** Reports whether the cluster that granted a lease takes the fields of a feature level. */
export function leaseHasLevel({ feature_level = 0 }: LeasedTask, level: number): boolean {
  return feature_level >= level;
}

/** Decodes a leased task for its handler. */
export async function runningTask(
  given: LeasedTask,
  surroundings: Surroundings,
  decoder: TaskDecoder,
): Promise<RunningTask> {
  const { labels, hints } = splitLabels(given.labels);
  const data: Writable<TaskData> = {
    id: given.id,
    queue: given.queue,
    kind: given.kind,
    bytes: given.payload ? await decodeStored(decoder, storedPayload(given, decoder)) : new Uint8Array(),
    token: given.token,
    attempt: given.attempt ?? 0,
    maxAttempts: given.max_attempts ?? 0,
    priority: given.priority ?? 0,
    timeout: toMilliseconds(given.timeout_seconds ?? 0),
    enqueuedAt: new Date(given.enqueued_at),
    labels,
    workerDeaths: given.worker_deaths ?? 0,
    parents: [],
  };
  if (given.trace_context) data.traceContext = given.trace_context;
  if (given.fair_key) data.fairKey = given.fair_key;
  if (given.related) {
    const { parents = [], ...origin } = given.related;
    Object.assign(data, fromApi(origin));
    data.parents = await Array.fromAsync(parents, (parent) => decodeParent(decoder, parent));
  }
  return connect(data, hints ? await readHints(decoder.codec, hints) : undefined, surroundings);
}

/** Decodes a value with the codec. Its errors keep the codec's reason. */
export async function decodeStored(
  { codec, refusePlain }: Decoder,
  { subject, base64, what }: Stored,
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

function storedPayload({ kind, related, payload = "" }: LeasedTask, { handlesFailures }: TaskDecoder): Stored {
  const encodedFor = handlesFailures ? payloadKind({ kind, ...related }) : kind;
  return { subject: payloadSubject(encodedFor), base64: payload, what: "the payload" };
}

async function decodeParent(decoder: TaskDecoder, given: ApiParent): Promise<Parent> {
  // result_json is ignored because it rounds large integers.
  const { result, result_json: _, ...fields } = given;
  const { task_id: id, result_omitted: isOmitted = false } = fields;
  const base64 = isOmitted ? await decoder.fetchResult(id).catch(unlessUnreadable) : result;
  const parent = { ...fromApi(fields), resultOmitted: isOmitted && !base64 } as Parent;
  if (!base64) return parent;

  const what = `the result of its dependency ${id}`;
  const bytes = await decodeStored(decoder, { subject: resultSubject(id), base64, what });
  if (isDropped(bytes)) {
    parent.resultDropped = true;
  } else {
    parent.result = contentOf(bytes);
  }
  return parent;
}

/** Ignores a result that is gone or forbidden, because the handler may not need it. */
function unlessUnreadable(error: unknown): undefined {
  if (!RowlockError.is(error, "not_found") && !RowlockError.is(error, "denied")) throw error;
}
