import { type Codec, resultSubject } from "../codec.js";
import { messageOf, RowlockError } from "../errors.js";
import { Scope } from "../steps/scope.js";
import type { AnyHandledTask } from "../task.js";
import { inTrace } from "../trace.js";
import { bytesOf } from "../values/json.js";
import { decodePayload } from "../values/payload.js";
import { validate, validateDecoded } from "../values/schema.js";
import { checkSize } from "../values/size.js";
import { failed, type Outcome, Permanent, returned, type StopCause } from "./outcome.js";
import { asCurrent, hintsOf, type RunningTask, stoppedBy } from "./running.js";

const EMPTY = new Uint8Array();

/** An outcome whose result is encoded. */
export type Settled =
  Exclude<Outcome, { kind: "completed" }> | { kind: "completed"; result: unknown; bytes: Uint8Array };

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
    let payload = decodePayload({ bytes: task.bytes, hints: hintsOf(task) });
    if (type.payload) {
      payload = await validateDecoded(type.payload, payload, "the payload", task.bytes).catch((e) => {
        throw new Permanent(e);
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
    if (override === "cancelled") return { kind: "completed", result: undefined, bytes: EMPTY };
    if (override) return override;
    if (thrown) throw thrown.error;
    const outcome = returned(value);
    if (outcome.kind !== "completed") return outcome;
    const { result } = outcome;
    const bytes = result === undefined && !type.result ? EMPTY : await encodeResult(codec, type, task, result);
    return { kind: "completed", result, bytes };
  } catch (error) {
    return outcomeOf(error, stoppedBy(task.signal), task.timeout);
  }
}

/** Validates and encodes a result. Errors are permanent, because a retry would repeat the work in vain. */
async function encodeResult(
  codec: Codec,
  type: AnyHandledTask,
  task: RunningTask,
  result: unknown,
): Promise<Uint8Array> {
  try {
    const plain = bytesOf(result, "the result");
    if (type.result) await validate(type.result, result, "the result");
    const bytes = plain.length > 0 ? await codec.encode(resultSubject(task.id), plain) : plain;
    checkSize(bytes, "the result");
    return bytes;
  } catch (e) {
    throw new Permanent(RowlockError.is(e) ? e : new Error(messageOf(e), { cause: e }));
  }
}
