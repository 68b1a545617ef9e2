// Decodes a task that the API returns.
import { fromApi } from "./api.js";
import { type Codec, ERROR_SUBJECT, payloadSubject, resultSubject } from "./codec.js";
import { RowlockError } from "./errors.js";
import type { State, TaskError, TaskInfo } from "./info.js";
import { isReference } from "./keyring.js";
import { isUnfetched } from "./unfetched.js";
import { readHints, splitLabels } from "./values/hints.js";
import { droppedError, isDropped } from "./values/json.js";
import { failOnRead, failOnReadOrCopy } from "./values/omitted.js";
import { decodePayload } from "./values/payload.js";
import { decodeResult, type StandardSchema } from "./values/schema.js";

/** The fields of the API's task that need decoding. */
export interface ApiTask {
  id: string;
  kind: string;
  state?: State;
  payload?: string;
  result?: string;
  labels?: Record<string, string>;
  journal?: unknown;
  redacted?: boolean;
  failure?: { kind?: string } | null;
}

/** How a task was requested. */
export interface ReadOptions {
  /** The request omits the payload and the result. */
  omitsValues?: boolean | undefined;
  /** Restores the dates, bigints and bytes in the result. */
  resultSchema?: StandardSchema | undefined;
}

/** A payload or result as the API returns it. */
interface Stored {
  subject: string;
  base64: string;
  /** The type hints of a payload, as its labels have them. */
  hints?: string | undefined;
}

/** A stored value after the codec. If that has failed, `value` and `bytes` are the stored bytes. */
interface Decoded {
  value: unknown;
  bytes: Uint8Array;
  error?: unknown;
  /** The codec has failed to fetch the value; see `isUnfetched`. */
  isUnfetched?: boolean;
}

/** Returns the kind for which a task's payload is encoded. The task of a failure handler has the payload of the dead letter. */
export function payloadKind(task: Pick<ApiTask, "kind" | "failure">): string {
  return task.failure ? (task.failure.kind ?? "") : task.kind;
}

/** Converts the API's task. Data that the codec cannot decode is returned as bytes, unless it failed to fetch the value. */
export async function taskInfo(codec: Codec, task: ApiTask, options: ReadOptions = {}): Promise<TaskInfo> {
  const { payload, result, journal: _, ...fields } = task;
  const { labels, hints } = splitLabels(task.labels);
  const info = { kind: "", errors: [], ...fromApi(fields), labels } as unknown as TaskInfo;
  for (const error of info.errors) {
    if (error.detail) await decodeDetail(codec, error, error.detail);
  }

  if (options.omitsValues) info.valuesOmitted = true;
  if (options.omitsValues || task.redacted) {
    const error = (): Error => (task.redacted ? redactedError(task) : omittedError(task));
    if (info.payloadBytes > 0) failOnRead(info, "payload", error);
    if (info.state === "completed") failOnRead(info, "result", error);
    return info;
  }

  if (payload) {
    const decoded = await decode(codec, { subject: payloadSubject(payloadKind(task)), base64: payload, hints });
    setPayload(info, decoded);
  }
  if (result) {
    const decoded = await decode(codec, { subject: resultSubject(task.id), base64: result });
    await setResult(info, decoded, options.resultSchema);
  }
  return info;
}

/** Returns the result of the API's task in base64, or throws if the token may not read it. */
export function storedResult(task: ApiTask): string | undefined {
  if (task.redacted) throw redactedError(task);
  return task.result;
}

/** Decodes only the result of the API's task, which costs a fraction of `taskInfo`. */
export async function resultOf(codec: Codec, task: ApiTask): Promise<{ value?: unknown; bytes?: Uint8Array }> {
  const base64 = storedResult(task);
  if (!base64) return {};

  const result = await decode(codec, { subject: resultSubject(task.id), base64 });
  // `taskInfo` keeps a reference if the client lacks its codec or key, but a reader of the result must get the error.
  if (result.isUnfetched || (result.error && isReference(result.bytes))) throw result.error;
  if (isDropped(result.bytes)) throw droppedError(`task ${task.id}`);
  return result;
}

/** Replaces the stored detail of an error with its text, or removes it if the codec cannot read it. */
async function decodeDetail(codec: Codec, error: TaskError, base64: string): Promise<void> {
  try {
    const bytes = await codec.decode(ERROR_SUBJECT, new Uint8Array(Buffer.from(base64, "base64")));
    error.detail = Buffer.from(bytes).toString();
  } catch {
    delete error.detail;
  }
}

function setPayload(info: TaskInfo, payload: Decoded): void {
  if (payload.isUnfetched) {
    failOnReadOrCopy(info, "payload", payload.error);
  } else {
    info.payload = payload.value;
  }
}

async function setResult(info: TaskInfo, result: Decoded, schema: StandardSchema | undefined): Promise<void> {
  if (result.isUnfetched) {
    failOnReadOrCopy(info, "result", result.error);
  } else if (isDropped(result.bytes)) {
    info.resultDropped = true;
    failOnRead(info, "result", () => droppedError(`task ${info.id}`));
  } else {
    info.result = schema ? await decodeResult(schema, result.bytes) : result.value;
  }
}

async function decode(codec: Codec, stored: Stored): Promise<Decoded> {
  const data = new Uint8Array(Buffer.from(stored.base64, "base64"));
  try {
    const bytes = await codec.decode(stored.subject, data);
    const hints = stored.hints ? await readHints(codec, stored.hints) : undefined;
    return { value: decodePayload({ bytes, hints }), bytes };
  } catch (error) {
    return { value: data, bytes: data, error, isUnfetched: isUnfetched(data, error) };
  }
}

function omittedError({ id }: ApiTask): RowlockError {
  const message = `this snapshot omits the payload and result of task ${id}: read them with client.get`;
  return new RowlockError("state", message);
}

function redactedError({ id }: ApiTask): RowlockError {
  const message = `reading the payload or result of task ${id} requires the reader role on its queue`;
  return new RowlockError("denied", message);
}
