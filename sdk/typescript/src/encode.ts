import { isDeepStrictEqual } from "node:util";
import { type Codec, payloadSubject } from "./codec.js";
import { RowlockError } from "./errors.js";
import { outsideRequests } from "./neutral.js";
import { apiOptions, mergeOptions } from "./options.js";
import type { NewTask } from "./task.js";
import { currentTrace } from "./trace.js";
import { type Hints, hintLabels, sealHints } from "./values/hints.js";
import { decodePayload, type Encoded } from "./values/payload.js";
import { snapshotArguments, type ValuePolicy } from "./values/policy.js";
import { validate, validateDecoded } from "./values/schema.js";

/**
 * Sees every task before it is encoded, including those of workflows and batches. It returns the task to use, or throws. For the tasks
 * of a schedule, it runs outside the caller's asynchronous context, and is left out if it throws.
 */
export type EnqueueMiddleware = (task: NewTask) => NewTask;

/** The settings that decide how tasks are encoded. */
export interface Encoding extends ValuePolicy {
  readonly codec: Codec;
  readonly middleware: readonly EnqueueMiddleware[];
  /** The task is a schedule's template, in whose payload the server replaces placeholders. */
  readonly template?: boolean;
}

const PLACEHOLDER = /\{\{(nominal_time|nominal_unix|nominal_date|schedule)\}\}/;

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
  const { bytes, hints, change } = snapshotArguments(encoding, t.payload, what);
  const own = task.labels as object | undefined;
  // What the worker will decode is validated, rather than what the caller passed.
  if (schema) await (change ? validateDecoded : validate)(schema, decodePayload({ bytes, hints }), what, bytes);
  const payload = bytes.length > 0 ? await seal(encoding, kind, bytes) : "";
  if (payload) task.payload = payload;
  const sealedHints = await sealHints(encoding.codec, hints, payload);
  if (hints) task.labels = { ...own, ...hintLabels(hints, what, own, sealedHints) };
  return task;
}

/** Returns the middleware for the tasks of one schedule, whose ticks belong to no request. It warns once of each that throws. */
export function forSchedules(
  middleware: readonly EnqueueMiddleware[],
  warn: (message: string) => void,
): EnqueueMiddleware[] {
  return middleware.map((change, index) => {
    let hasWarned = false;
    return (task) => {
      try {
        return outsideRequests(() => change(task));
      } catch {
        // The error's text may quote the payload.
        if (!hasWarned) warn(`middleware[${index}] is left out, because it throws outside a request`);
        hasWarned = true;
        return task;
      }
    };
  });
}

/** Encodes the new payload of an existing task, which keeps the type hints of its old one. */
export function encodeReplacement(
  encoding: Encoding,
  kind: string,
  hints: Hints | undefined,
  next: Encoded,
): Promise<string> {
  if (isDeepStrictEqual(decodePayload(next), decodePayload({ bytes: next.bytes, hints })))
    return seal(encoding, kind, next.bytes);
  const rule = "must have dates, bigints and bytes in the same places as the original";
  throw new RowlockError("invalid", `a corrected payload of kind ${JSON.stringify(kind)} ${rule}`);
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
