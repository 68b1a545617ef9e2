import { type Duration, milliseconds } from "../duration.js";
import { isError, RowlockError } from "../errors.js";
import { currentStep } from "../steps/scope.js";
import { optionCheck } from "../unknown-options.js";
import { traceOf } from "./causes.js";
import { Combiner, type Lane } from "./combiner.js";
import { classOf } from "./disclosure.js";
import { disclosing, RetryAfter } from "./errors.js";
import { outcomeOf } from "./outcome.js";
import { currentTask, type RunningTask } from "./running.js";
import { type Surroundings, surroundingsOf } from "./surroundings.js";

/** The options of `combine`. */
export interface CombineOptions<Item> {
  /** The most items in one call. Each waiting handler occupies a slot, so the worker's concurrency should be at least as high. */
  size: number;
  /** How long the first item of a call waits for others. Default: 50 ms. */
  wait?: Duration | undefined;
  /** The most calls that run at once in this process. Default: 4. */
  calls?: number | undefined;
  /** Items with different keys never share a call. */
  key?: ((item: Item) => string | number) | undefined;
}

/** The second argument of the function of `combine`. */
export interface CombinedCall {
  /** Aborted when every caller has stopped. */
  readonly signal: AbortSignal;
}

/** Removes the errors from a union. Unlike `Exclude`, it keeps plain objects that have a name and a message. */
type WithoutErrors<T> = T extends Error ? ("stack" extends keyof T ? never : T) : T;

const checkOptions = optionCheck<CombineOptions<unknown>>("combine", {
  size: true,
  wait: true,
  calls: true,
  key: true,
});

/**
 * Turns a function of a list into a function of one item. Handlers and steps that call the result at about the same time share one call
 * of `fn`, and each task keeps its own attempts and outcome. Call `combine` once, not in the handler.
 *
 * `fn` returns a value or an `Error` for each item, in the same order, or nothing. It runs outside any task. If it throws or returns the
 * wrong number of results, every caller gets an error. When the call had several items, that error has no cause and is never permanent,
 * but a `Snooze` and the delay of a `RetryAfter` still apply. It names only the class of `fn`'s error, whose text goes to the
 * worker's log.
 *
 * Retries never share a call with first attempts. A last retry or a run after a second worker death gets a call of its own, and so
 * does a caller in a sandbox or outside a worker. A last retry that still waits at 80% of its timeout shares the next free call with
 * others like it. Inside a step, the step's attempts and timeout count.
 */
export function combine<Item, Result>(
  options: CombineOptions<Item>,
  fn: (items: Item[], call: CombinedCall) => readonly Result[] | PromiseLike<readonly Result[]>,
): (item: Item) => Promise<WithoutErrors<Result>>;
/** Turns a function of a list that returns nothing, such as a bulk insert, into a function of one item. */
export function combine<Item>(
  options: CombineOptions<Item>,
  fn: (items: Item[], call: CombinedCall) => void | PromiseLike<void>,
): (item: Item) => Promise<void>;
export function combine<Item>(
  options: CombineOptions<Item>,
  fn: (items: Item[], call: CombinedCall) => unknown,
): (item: Item) => Promise<unknown> {
  if (typeof fn !== "function") throw new RowlockError("invalid", "combine takes its options, and then a function");
  checkOptions(options);
  const size = positive("size", options?.size);
  const calls = positive("calls", options.calls ?? 4);
  const wait = milliseconds(options.wait ?? 50, "wait");
  const { key } = options;
  /** Writes to the log of a worker whose tasks share the calls. */
  let warn: Surroundings["warn"];
  const combiner = new Combiner<Item>(size, wait, calls, (items, signal) => resultsOf(fn, items, signal, warn));
  let hasWarnedOfConcurrency = false;

  return async (item) => {
    const task = currentTask();
    const signal = currentStep()?.signal() ?? task?.signal;
    signal?.throwIfAborted();
    // Test doubles and sandboxes run one task at a time, so nobody could join their calls.
    const concurrency = task && surroundingsOf(task).concurrency;
    if (!task || !concurrency) return combiner.submit(item, "alone", undefined, signal);
    if (concurrency < size && !hasWarnedOfConcurrency) {
      hasWarnedOfConcurrency = true;
      const problem = `the worker's concurrency (${concurrency}) is below the size of a combined call (${size})`;
      task.log.warn(`${problem}; raise it to fill the calls`);
    }

    warn = surroundingsOf(task).warn;
    const lane = laneOf(task);
    return combiner.submit(item, lane, key?.(item), signal, lane === "last" ? lateTime(task) : undefined);
  };
}

function positive(name: string, value: number): number {
  if (Number.isInteger(value) && value >= 1) return value;
  throw new RowlockError("invalid", `combine: ${name} must be a whole number of at least 1, not ${value}`);
}

function laneOf(task: RunningTask): Lane {
  // One death says little about an item, because it counts against every task of the worker.
  if (task.workerDeaths > 1) return "alone";
  const step = currentStep()?.attempts;
  const attempt = step ? step.attempt : task.attempt - task.workerDeaths;
  if (attempt <= 1) return "first";
  return (step ?? task).isLastAttempt ? "last" : "retry";
}

/** Returns when 80% of a caller's timeout will have passed, or undefined if it has none. */
function lateTime(task: RunningTask): number | undefined {
  const step = currentStep()?.attempts;
  const deadline = (step ?? surroundingsOf(task).journal()).deadline;
  return Number.isFinite(deadline) ? deadline - (step ?? task).timeout / 5 : undefined;
}

/** Calls the function, and returns the result of each item. It never rejects. */
async function resultsOf<Item>(
  fn: (items: Item[], call: CombinedCall) => unknown,
  items: Item[],
  signal: AbortSignal,
  warn: Surroundings["warn"],
): Promise<PromiseSettledResult<unknown>[]> {
  const count = items.length; // the function may change the list
  try {
    const returned = await fn(items, { signal });
    const values: unknown = returned === undefined ? new Array(count) : returned;
    if (!Array.isArray(values)) throw new TypeError("the combined function must return an array or nothing");
    if (values.length !== count)
      throw new RangeError(`the combined function returned ${values.length} results for ${count} items`);
    return Array.from(values, (value) =>
      isError(value) ? { status: "rejected", reason: value } : { status: "fulfilled", value },
    );
  } catch (error) {
    const reason = count > 1 ? sharedError(error, count, warn) : error;
    return new Array(count).fill({ status: "rejected", reason });
  }
}

/**
 * Returns the error for the members of a shared call that failed. Any one item may be the cause, so it wraps nothing that could end the
 * attempts of the others, such as a `Permanent` error or one that a step lists as final. The text can quote any item, so only the
 * log gets it.
 */
function sharedError(error: unknown, members: number, warn: Surroundings["warn"]): unknown {
  const outcome = outcomeOf(error);
  if (outcome.kind !== "failed") return error;
  const message = `a call shared by ${members} items failed: ${classOf(error)}`;
  const what = `a combined call of ${members} items failed`;
  warn?.(`${what}: ${traceOf(error)}`, `${what}: ${classOf(error)}`);
  return outcome.retryAfter > 0 ? new RetryAfter(message, outcome.retryAfter) : disclosing(new Error(message));
}
