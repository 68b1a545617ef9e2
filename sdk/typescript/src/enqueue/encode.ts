import { isDeepStrictEqual } from "node:util";
import type { CallOptions } from "../call.js";
import { type Codec, payloadSubject } from "../codec.js";
import { RowlockError } from "../errors.js";
import { outsideRequests } from "../neutral.js";
import { apiOptions, mergeOptions } from "../options.js";
import type { AnyTaskType, NewTask } from "../task.js";
import { currentTrace } from "../trace.js";
import { LEVEL_FORMER_KINDS } from "../transport/level.js";
import { type Hints, hintLabels, sealHints } from "../values/hints.js";
import { decodePayload, type Encoded } from "../values/payload.js";
import { snapshotArguments, type ValuePolicy } from "../values/policy.js";
import { type StandardSchema, validate, validateDecoded } from "../values/schema.js";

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
  /** Reports whether the cluster takes the fields of a feature level. */
  hasLevel(level: number, signal?: AbortSignal): boolean | Promise<boolean>;
}

/** A new task in the API's form. */
export interface EncodedTask extends Record<string, unknown> {
  kind: string;
  former_kinds?: string[];
  /** Encoded by the codec, in base64. */
  payload?: string;
  labels?: Record<string, string>;
}

/** What the server replaces in the payload of a schedule's template. */
const PLACEHOLDER = /\{\{(nominal_time|nominal_unix|nominal_date|schedule)\}\}/;

/**
 * Converts a task to the API's form, for a call with the given options. The payload and options are copied before the first `await`, so
 * callers may reuse them at once.
 */
export async function encodeTask(encoding: Encoding, given: NewTask, call: CallOptions = {}): Promise<EncodedTask> {
  const { type, payload, options } = applyMiddleware(encoding.middleware, given);
  checkType(type);

  const task = apiOptions(mergeOptions(type.options, options)) as EncodedTask;
  task.kind = type.kind;
  if (!encoding.template) task.trace_context ??= currentTrace(); // a new trace would change the schedule

  const what = `the payload of kind ${JSON.stringify(type.kind)}`;
  const copy = snapshotArguments(encoding, payload, what);
  if (type.payload) await validateCopy(type.payload, copy, what);
  if (copy.bytes.length > 0) {
    const sealed = seal(encoding, type.kind, copy.bytes);
    task.payload = typeof sealed === "string" ? sealed : await sealed;
  }
  if (copy.hints) {
    const sealedHints = await sealHints(encoding.codec, copy.hints, task.payload ?? "");
    task.labels = { ...task.labels, ...hintLabels(copy.hints, what, task.labels, sealedHints) };
  }

  // Former kinds count only in the checks of unique keys and request IDs. An update can give a schedule's task a key later.
  const isChecked = task.unique_key || call.requestId !== undefined || encoding.template;
  if (type.aliases?.length && isChecked && (await encoding.hasLevel(LEVEL_FORMER_KINDS, call.signal))) {
    task.former_kinds = [...type.aliases];
  }
  return task;
}

function applyMiddleware(middleware: readonly EnqueueMiddleware[], given: NewTask): NewTask {
  if (!given?.type) throw new RowlockError("invalid", "expected a task: create one with type.of(payload, options)");

  let task = given;
  for (const change of middleware) {
    task = change(task);
    if (!task?.type) throw new RowlockError("invalid", "a client's middleware must return the task synchronously");
  }
  return task;
}

/** Throws unless a program may enqueue tasks of a type. */
function checkType({ kind, handlesFailures }: AnyTaskType): void {
  if (typeof kind !== "string") {
    throw new RowlockError("invalid", "a task's kind must be a string, such as send_email");
  }
  if (handlesFailures) {
    throw new RowlockError("invalid", `cannot enqueue the failure handler ${kind}: name it in a task's onFailure`);
  }
}

/** Validates what the worker will decode, rather than what the caller passed. */
function validateCopy(schema: StandardSchema, copy: Encoded, what: string): Promise<unknown> {
  const decoded = decodePayload(copy);
  return copy.change ? validateDecoded(schema, decoded, what, copy.bytes) : validate(schema, decoded, what);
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
      } catch (error) {
        const thrown = error instanceof Error ? error.name : "an error"; // its text may quote the payload
        if (!hasWarned) warn(`middleware[${index}] is left out, because it throws ${thrown} outside a request`);
        hasWarned = true;
        return task;
      }
    };
  });
}

/** Encodes the new payload of an existing task, which keeps the type hints of its old one. */
export function encodeReplacement(
  encoding: Encoding,
  { kind, hints }: { kind: string; hints: Hints | undefined },
  next: Encoded,
): string | Promise<string> {
  const asStored = decodePayload({ bytes: next.bytes, hints });
  if (isDeepStrictEqual(asStored, decodePayload(next))) return seal(encoding, kind, next.bytes);

  const rule = "must have dates, bigints and bytes in the same places as the original";
  throw new RowlockError("invalid", `a corrected payload of kind ${JSON.stringify(kind)} ${rule}`);
}

/** Applies the codec and returns base64. It is a promise only if the codec is asynchronous, which saves most tasks that cost. */
function seal({ codec, template }: Encoding, kind: string, plain: Uint8Array): string | Promise<string> {
  if (plain.length === 0) return "";

  const finish = (encoded: Uint8Array): string => {
    const sealed = Buffer.isBuffer(encoded) ? encoded : Buffer.from(encoded);
    if (template) checkPlaceholders(plain, sealed);
    return sealed.toString("base64");
  };
  const encoded = codec.encode(payloadSubject(kind), plain);
  return encoded instanceof Uint8Array ? finish(encoded) : Promise.resolve(encoded).then(finish);
}

/** Throws if the codec has hidden a placeholder from the server. */
function checkPlaceholders(plain: Uint8Array, sealed: Buffer): void {
  const placeholder = PLACEHOLDER.exec(Buffer.from(plain).toString())?.[0];
  if (!placeholder || sealed.includes(placeholder)) return;

  const advice = "read t.nominalAt and t.schedule in the handler";
  throw new RowlockError("invalid", `the server cannot replace ${placeholder} in an encrypted payload: ${advice}`);
}
