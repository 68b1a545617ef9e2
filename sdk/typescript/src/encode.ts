import { isDeepStrictEqual } from "node:util";
import { type Codec, payloadSubject } from "./codec.js";
import { RowlockError } from "./errors.js";
import { apiOptions, mergeOptions } from "./options.js";
import type { NewTask } from "./task.js";
import { currentTrace } from "./trace.js";
import { type Hints, hintLabels } from "./values/hints.js";
import { bytesOf } from "./values/json.js";
import { decodePayload, type Encoded } from "./values/payload.js";
import { acceptChange, snapshot, type ValuePolicy } from "./values/policy.js";
import { validate, validateDecoded } from "./values/schema.js";

/** Sees every task before it is encoded, including those of workflows, batches and schedules. It returns the task to use, or throws. */
export type EnqueueMiddleware = (task: NewTask) => NewTask;

/** The settings that decide how tasks are encoded. */
export interface Encoding extends ValuePolicy {
  readonly codec: Codec;
  readonly middleware: readonly EnqueueMiddleware[];
  /** The task is a schedule's template, in whose payload the server replaces placeholders. */
  readonly template?: boolean;
}

const PLACEHOLDER = /\{\{(nominal_time|nominal_unix|nominal_date|schedule)\}\}/;
const DEBOUNCED = ", whose types debouncing loses: give the task a payload schema, or convert them to strings";
const TOO_MANY_HINTS = " under too many different keys to keep their types: use an array, or fewer labels";

/** Converts a task to the API's form. The payload and options are copied before the first `await`, so callers may reuse them at once. */
export async function encodeTask(encoding: Encoding, given: NewTask): Promise<Record<string, unknown>> {
  let t = given;
  if (!t?.type) throw new RowlockError("invalid", "expected a task: create one with type.of(payload, options)");
  for (const change of encoding.middleware) {
    t = change(t);
    if (!t?.type) throw new RowlockError("invalid", "a client's middleware must return the task synchronously");
  }
  const { kind, payload: schema } = t.type;
  if (typeof kind !== "string") throw new RowlockError("invalid", "a task's kind must be a string, such as send_email");
  if (t.type.handlesFailures)
    throw new RowlockError("invalid", `cannot enqueue the failure handler ${kind}: name it in a task's onFailure`);
  const what = `the payload of kind ${JSON.stringify(kind)}`;
  const task = apiOptions(mergeOptions(t.type.options, t.options));
  task.kind = kind;
  if (!encoding.template) task.trace_context ??= currentTrace(); // a new trace would change the schedule
  let { bytes, hints, change } = snapshot(encoding, t.payload, what);
  let isExact = !change;
  if (hints) {
    // Hints are labels, and any label of a debounced task replaces all those of the waiting one. Only a schema can restore its types.
    const isDebounced = task.unique_mode === "debounce";
    const labels = isDebounced ? undefined : hintLabels(hints, task.labels as object | undefined);
    if (labels) task.labels = { ...(task.labels as object), ...labels };
    else [hints, isExact] = [undefined, false];
    if (!labels && !(isDebounced && schema)) {
      acceptChange(encoding, what, `${what} has dates, bigints or bytes${isDebounced ? DEBOUNCED : TOO_MANY_HINTS}`);
      bytes = bytesOf(t.payload, what);
    }
  }
  // What the worker will decode is validated, rather than what the caller passed.
  if (schema) await (isExact ? validate : validateDecoded)(schema, decodePayload({ bytes, hints }), what, bytes);
  if (bytes.length > 0) task.payload = await seal(encoding, kind, bytes);
  return task;
}

/** Encodes the new payload of an existing task, which keeps the type hints of its old one. */
export function encodeReplacement(
  encoding: Encoding,
  kind: string,
  hints: Hints | undefined,
  next: Encoded,
): Promise<string> {
  const value = decodePayload(next);
  if (isDeepStrictEqual(value, decodePayload({ bytes: next.bytes, hints }))) {
    return seal(encoding, kind, next.bytes);
  }
  const what = `a corrected payload of kind ${JSON.stringify(kind)}`;
  const rule = "keeps its dates, bigints and bytes only in the same places as the original";
  acceptChange(encoding, what, `${what} ${rule}`);
  return seal(encoding, kind, hints ? next.bytes : bytesOf(value, what));
}

/** Applies the codec and returns base64. */
async function seal({ codec, template }: Encoding, kind: string, plain: Uint8Array): Promise<string> {
  if (plain.length === 0) return "";
  const sealed = Buffer.from(await codec.encode(payloadSubject(kind), plain));
  const placeholder = template && PLACEHOLDER.exec(Buffer.from(plain).toString())?.[0];
  if (placeholder && !sealed.includes(placeholder)) {
    const advice = "read t.nominalAt and t.schedule in the handler";
    throw new RowlockError("invalid", `the server cannot replace ${placeholder} in an encrypted payload: ${advice}`);
  }
  return sealed.toString("base64");
}
