import { type Codec, DEFERRED, resultSubject } from "../codec.js";
import { messageOf } from "../errors.js";
import { MAX_MISSED } from "../steps/replay.js";
import { Scope } from "../steps/scope.js";
import type { AnyHandledTask } from "../task.js";
import { inTrace } from "../trace.js";
import { bytesOf, DROPPED, isDropped, type Loss } from "../values/json.js";
import { decodePayload, withoutPythonTypes } from "../values/payload.js";
import { validate, validateDecoded } from "../values/schema.js";
import { checkSize } from "../values/size.js";
import { disclosedOf } from "./disclosure.js";
import {
  disclosing,
  failed,
  type Missed,
  type Outcome,
  Permanent,
  retryDelayOf,
  returned,
  type StopCause,
} from "./outcome.js";
import { asCurrent, hintsOf, logError, type RunningTask, stoppedBy } from "./running.js";

const EMPTY = new Uint8Array();

/** An outcome whose result is encoded. */
export type Settled = Missed &
  (
    | Exclude<Outcome, { kind: "completed" }>
    | { kind: "completed"; result: unknown; bytes: Uint8Array; loss?: Loss | undefined }
  );

/**
 * Wraps every handler of a worker. `next` runs the remaining middleware and the handler, and returns the result or throws the error.
 * What the middleware returns or throws is the outcome, unless the task is suspended: then `next` returns a `Suspended`.
 */
export type WorkerMiddleware = (payload: unknown, task: RunningTask, next: () => Promise<unknown>) => unknown;

/** Runs a handler and returns its outcome. It never rejects. `outcomeOf` receives the error that ends the attempt. */
export async function attempt(
  codec: Codec,
  type: AnyHandledTask,
  task: RunningTask,
  middleware: readonly WorkerMiddleware[] = [],
  outcomeOf: (error: unknown, stopped: StopCause | undefined, timeout: number) => Settled = failed,
): Promise<Settled> {
  try {
    if (type.handlesFailures && !task.failure)
      throw new Permanent(`${type.kind} is a failure handler, but this task reports no failure`);
    let payload = withoutPythonTypes(decodePayload({ bytes: task.bytes, hints: hintsOf(task) }));
    if (type.payload) {
      payload = await validateDecoded(type.payload, payload, "the payload", task.bytes).catch((e) => {
        throw disclosing(new Permanent(e), "the payload does not match its schema");
      });
    }
    const scope = new Scope(task, type.handler);
    const call = (i: number): Promise<unknown> => {
      const layer = middleware[i];
      return scope.call(() =>
        layer ? layer(payload, task, () => call(i + 1)) : scope.watch(() => type.handler(payload, task)),
      );
    };
    let value: unknown;
    let thrown: { error: unknown } | undefined;
    try {
      // Resolved inside the context, because some thenables, such as query builders, only start working when they are awaited.
      value = await asCurrent(task, () => inTrace(task.traceContext ?? "", () => call(0)));
    } catch (error) {
      thrown = { error };
    }
    scope.branches?.close();
    const override = scope.flow && (await scope.flow.close(thrown));
    if (override === "cancelled") return withMissed(scope, { kind: "completed", result: undefined, bytes: EMPTY });
    if (override) return withMissed(scope, override);
    if (thrown) throw thrown.error;
    const outcome = returned(value);
    if (outcome.kind !== "completed") return outcome;
    const { result } = outcome;
    if (result === undefined && !type.result) return withMissed(scope, { kind: "completed", result, bytes: EMPTY });
    return withMissed(scope, await completed(codec, type, task, result));
  } catch (error) {
    return outcomeOf(error, stoppedBy(task.signal), task.timeout);
  }
}

/** Adds the missed steps to an outcome that reports them. */
function withMissed(scope: Scope, outcome: Settled): Settled | Promise<Settled> {
  const missed = outcome.kind === "completed" || outcome.kind === "suspended" ? scope.missedSteps() : undefined;
  if (missed === undefined) return outcome;
  return Promise.resolve(missed).then((names) => ({ ...outcome, missed: names }));
}

/** Logs the steps that an attempt has missed, if there are any. */
export function warnOfMissedSteps(task: RunningTask, { missed }: Settled): void {
  if (!missed?.length) return;
  const names = missed.slice(0, MAX_MISSED).map((name) => JSON.stringify(name));
  const warning = "recorded steps were not reached; if a deploy renamed them, their work can be repeated";
  task.log.warn("%s: %s (%d in total)", warning, names.join(", "), missed.length);
}

/**
 * Returns the outcome of a handler that returned a result. A retry would repeat its work, so a result that cannot be encoded is dropped,
 * and one that violates its schema or the size limit is a permanent failure. Only a codec that throws `RetryAfter` causes a retry.
 */
async function completed(codec: Codec, type: AnyHandledTask, task: RunningTask, result: unknown): Promise<Settled> {
  if (isDropped(result)) return dropped(codec, task); // by a sandbox
  let bytes: Uint8Array | undefined;
  let loss: Loss | undefined;
  let problem: unknown;
  let wantsRetry = false;
  try {
    ({ bytes, loss } = bytesOf(result, "the result"));
    if (bytes.length > 0) bytes = await codec.encode(resultSubject(task.id), bytes);
  } catch (e) {
    const isFromCodec = bytes !== undefined;
    wantsRetry = isFromCodec && retryDelayOf(e) !== undefined;
    [bytes, problem] = [undefined, e];
  }
  try {
    if (type.result) await validate(type.result, result, "the result");
    if (bytes && codec !== DEFERRED) checkSize(bytes, "the result");
  } catch (e) {
    const refusal = "the handler finished, but its result was refused";
    throw disclosing(new Permanent(new Error(`${refusal}: ${messageOf(e)}`, { cause: e })), refusal);
  }
  if (bytes) return { kind: "completed", result, bytes, loss };
  if (wantsRetry) throw new Error("the handler finished, but the codec failed on its result", { cause: problem });
  logError(task, "the handler finished, but its result is dropped", messageOf(problem), disclosedOf(problem));
  return dropped(codec, task);
}

/** Completes a task with the mark that makes reading its result an error. */
async function dropped(codec: Codec, task: RunningTask): Promise<Settled> {
  let bytes = DROPPED;
  try {
    bytes = await codec.encode(resultSubject(task.id), new Uint8Array(bytes));
  } catch {} // the mark holds no secret
  return { kind: "completed", result: undefined, bytes };
}
