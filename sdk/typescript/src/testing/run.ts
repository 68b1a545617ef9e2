// Runs the tasks of the test client one at a time, without a worker.
import { afterHandlerTime, LONGEST_TIMER } from "../clock.js";
import type { Encoding } from "../enqueue/encode.js";
import type { AnyHandledTask } from "../task.js";
import { hasKeys } from "../values/secrecy.js";
import { runAttempt, type WorkerMiddleware, warnOfMissedSteps } from "../worker/attempt.js";
import { isUnexpected } from "../worker/causes.js";
import { conceal } from "../worker/disclosure.js";
import { Stopped } from "../worker/errors.js";
import { Handlers } from "../worker/handlers.js";
import { runningTask } from "../worker/leased-task.js";
import type { Outcome } from "../worker/outcome.js";
import type { Surroundings } from "../worker/surroundings.js";
import { HandlerErrors } from "./handler-errors.js";
import { DEFAULT_ATTEMPTS, type Memory } from "./memory.js";
import type { Stored } from "./records.js";

/** How `TestClient.run` runs tasks. */
export interface RunSettings {
  scheduled?: boolean;
  /** If true, `run` rejects after unexpected errors of handlers and steps. If false, it ignores them. Default: it prints them. */
  throwErrors?: boolean | undefined;
  middleware?: readonly WorkerMiddleware[];
}

/** @internal One call of `runDue`. */
export interface Run extends RunSettings {
  encoding: Encoding;
  types: readonly AnyHandledTask[];
  /** The run ends when it is this task's turn. */
  until?: Stored;
}

/** How many attempts a run may make beyond those of the tasks that exist when it begins. */
const EXTRA_ATTEMPTS = 10_000;

/** @internal Runs the due tasks and any that they enqueue, and returns the ID of each attempt's task. */
export async function runDue(memory: Memory, run: Run): Promise<string[]> {
  const handlers = new Handlers(run.types);
  const handlerOf = (task: Stored): AnyHandledTask | undefined => handlers.choose(task.kind, task.failure);
  const errors = new HandlerErrors();
  const limit = EXTRA_ATTEMPTS + DEFAULT_ATTEMPTS * memory.tasks.size;
  const ran: string[] = [];
  for (;;) {
    const stored = memory.due((task) => handlerOf(task) !== undefined, { skipsTime: Boolean(run.scheduled) });
    if (!stored || stored === run.until) break;
    if (ran.length >= limit) {
      throw new Error(`stopped after ${limit} attempts: is ${stored.kind} enqueued or snoozed endlessly?`);
    }

    ran.push(stored.id);
    const type = handlerOf(stored) as AnyHandledTask;
    memory.settle(stored, await attempt(stored, { memory, run, type, errors }));
  }
  errors.report(run.throwErrors);
  return ran;
}

interface AttemptParts {
  memory: Memory;
  run: Run;
  type: AnyHandledTask;
  errors: HandlerErrors;
}

/** Runs one attempt, and returns its outcome as a worker would send it. */
async function attempt(stored: Stored, { memory, run, type, errors }: AttemptParts): Promise<Outcome> {
  const { codec } = run.encoding;
  const { journal, given, stop } = memory.start(stored, run.encoding);
  const surroundings: Surroundings = {
    signal: stop.signal,
    log: (level, message) => memory.logger[level === "debug" || level === "info" ? "info" : "warn"](message),
    output: () => {},
    progress: (percent, message) => Object.assign(stored, { progress: { percent, message } }),
    unexpected: (error) => errors.add(task, error),
    journal: () => journal,
  };
  const task = await runningTask(given, surroundings, {
    codec,
    handlesFailures: type.handlesFailures,
    fetchResult: (id) => memory.result(id),
  });

  const timeout = Math.min(task.timeout, LONGEST_TIMER);
  const cancelTimeout = timeout > 0 ? afterHandlerTime(timeout, () => stop.abort(new Stopped("timeout"))) : undefined;
  const outcome = await runAttempt(task, { type, codec, middleware: run.middleware });
  cancelTimeout?.();
  warnOfMissedSteps(task, outcome);
  if (outcome.kind !== "failed") return outcome;

  if (stored.state === "running" && isUnexpected(outcome.error)) errors.add(task, outcome.error);
  const conceals = await hasKeys(codec, stored.id);
  return conceals ? conceal(outcome, { codec, storesDetails: true }) : outcome;
}
