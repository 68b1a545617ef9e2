// Runs a handler once, and turns whatever it does into an outcome. Workers, sandbox processes and the test client all use it.
import type { Codec } from "../codec.js";
import { MAX_MISSED } from "../steps/replay.js";
import { Scope } from "../steps/scope.js";
import type { AnyHandledTask } from "../task.js";
import { inTrace } from "../trace.js";
import { decodePayload, withoutPythonTypes } from "../values/payload.js";
import { type StandardSchema, validateDecoded } from "../values/schema.js";
import { disclosing, Permanent } from "./errors.js";
import { type Outcome, outcomeOf, snoozeIn } from "./outcome.js";
import { completeWith, WITHOUT_RESULT } from "./result.js";
import { asCurrent, type RunningTask } from "./running.js";
import { hintsOf, stoppedBy } from "./surroundings.js";

/**
 * Wraps every handler of a worker. `next` runs the remaining middleware and the handler, and returns the result or throws the error.
 * What the middleware returns or throws is the outcome, unless the task is suspended: then `next` returns a `Suspended`.
 */
export type WorkerMiddleware = (payload: unknown, task: RunningTask, next: () => Promise<unknown>) => unknown;

/** How to run a task. */
export interface Attempt {
  type: AnyHandledTask;
  /** Encodes the result. */
  codec: Codec;
  middleware?: readonly WorkerMiddleware[] | undefined;
  /** Returns an error as it was thrown, even if the handler was told to stop. The worker judges that for its sandboxes. */
  ignoresStop?: boolean;
}

/** Runs a handler and returns its outcome. It never rejects. */
export async function runAttempt(task: RunningTask, attempt: Attempt): Promise<Outcome> {
  const { type, codec } = attempt;
  try {
    const decoded = payloadOf(task, type);
    const payload = type.payload ? await validatePayload(task, type.payload, decoded) : decoded;

    const scope = new Scope(task, type.handler);
    let result: unknown;
    let thrown: { error: unknown } | undefined;
    try {
      result = await callHandler(scope, attempt, payload);
    } catch (error) {
      thrown = { error };
    }

    // The steps may have ended the attempt, whatever the handler made of that.
    scope.branches?.close();
    const interruption = scope.flow && (await scope.flow.close(thrown));
    if (interruption) return withMissed(scope, interruption === "cancelled" ? WITHOUT_RESULT : interruption);
    if (thrown) throw thrown.error;

    const snoozed = typeof result === "object" && snoozeIn(result);
    if (snoozed) return snoozed;
    if (result === undefined && !type.result) return withMissed(scope, WITHOUT_RESULT);
    return withMissed(scope, await completeWith(result, { task, codec, schema: type.result }));
  } catch (error) {
    const why = attempt.ignoresStop ? undefined : stoppedBy(task.signal);
    return outcomeOf(error, why && { why, timeout: task.timeout });
  }
}

/** Logs the steps that an attempt has missed, if there are any. */
export function warnOfMissedSteps(task: RunningTask, { missed }: Outcome): void {
  if (!missed?.length) return;

  const names = missed.slice(0, MAX_MISSED).map((name) => JSON.stringify(name));
  const warning = "recorded steps were not reached; if a deploy renamed them, their work can be repeated";
  task.log.warn("%s: %s (%d in total)", warning, names.join(", "), missed.length);
}

/** Parses a task's payload, unless the handler must not receive it. */
function payloadOf(task: RunningTask, type: AnyHandledTask): unknown {
  if (type.handlesFailures && !task.failure) {
    throw new Permanent(`${type.kind} is a failure handler, but this task reports no failure`);
  }
  const payload = decodePayload({ bytes: task.bytes, hints: hintsOf(task) });
  return withoutPythonTypes(payload);
}

async function validatePayload(task: RunningTask, schema: StandardSchema, payload: unknown): Promise<unknown> {
  try {
    return await validateDecoded(schema, payload, "the payload", task.bytes);
  } catch (error) {
    throw disclosing(new Permanent(error), "the payload does not match its schema");
  }
}

/**
 * Calls the middleware and the handler in the task's context and trace. Their results are also resolved there, because some thenables,
 * such as query builders, only start working when they are awaited.
 */
function callHandler(scope: Scope, { type, middleware = [] }: Attempt, payload: unknown): Promise<unknown> {
  const { task } = scope;
  function callFrom(index: number): Promise<unknown> {
    const layer = middleware[index];
    if (layer) return scope.call(() => layer(payload, task, () => callFrom(index + 1)));
    return scope.call(() => scope.watch(() => type.handler(payload, task)));
  }
  return asCurrent(task, () => inTrace(task.traceContext ?? "", () => callFrom(0)));
}

/** Adds the missed steps to an outcome that reports them. */
function withMissed(scope: Scope, outcome: Outcome): Outcome | Promise<Outcome> {
  const reportsThem = outcome.kind === "completed" || outcome.kind === "suspended";
  const missed = reportsThem ? scope.missedSteps() : undefined;
  if (missed === undefined) return outcome;
  return Promise.resolve(missed).then((names) => ({ ...outcome, missed: names }));
}
