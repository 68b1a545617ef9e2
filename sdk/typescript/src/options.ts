import { inspect, types } from "node:util";
import { type Duration, delayOf, isNegative, MAX_SECONDS, seconds } from "./duration.js";
import { RowlockError } from "./errors.js";
import { checkShape, optionCheck } from "./unknown-options.js";

/** The delay before a retry: `initial * multiplier^(failures-1)` up to `maximum`, or a list of `delays` whose last repeats. */
export interface Backoff {
  initial?: Duration | undefined;
  /** Default: the larger of an hour and `initial`. */
  maximum?: Duration | undefined;
  multiplier?: number | undefined;
  delays?: readonly Duration[] | undefined;
}

/** Names a failure handler. `failureHandler` returns one, and a plain object names that of another program. */
// biome-ignore lint/suspicious/noExplicitAny: TaskOptions must stay assignable to the TaskConfig of any payload
export interface FailureTarget<Input = any> {
  readonly kind: string;
  /** Default: the queue in which the task has failed. */
  readonly queue?: string | undefined;
  /** Only for type checking; never set. */
  readonly accepts?: (payload: Input) => void;
}

/** A task's options. The queue's settings provide the defaults. */
export interface TaskOptions {
  /** Default: `default`. A queue is created by its first task. */
  queue?: string | undefined;
  /** 0 to 9, where 9 is leased first. Default: 5. */
  priority?: number | undefined;
  /** Runs the task after this delay. A negative delay means now. */
  delay?: Duration | undefined;
  /** Runs the task at this time or later. */
  runAt?: Date | undefined;
  /** The number of failed attempts after which the task becomes a dead letter. */
  maxAttempts?: number | undefined;
  /** The number of worker crashes after which the task is quarantined as a dead letter. */
  maxWorkerDeaths?: number | undefined;
  /** The time limit of one attempt. */
  timeout?: Duration | undefined;
  /** The task becomes a dead letter if it has not started within this time. */
  ttl?: Duration | undefined;
  /** Like `ttl`, but it also covers retries and waits. A running attempt may finish. */
  giveUpAfter?: Duration | undefined;
  /** How many starts the task counts as under a rate, 1 to 1,000,000. Default: 1. */
  cost?: number | undefined;
  backoff?: Backoff | undefined;
  /** The failure handler, or its kind. It runs each time that the task becomes a dead letter. */
  onFailure?: FailureTarget | string | undefined;

  /** Refuses the task with `conflict` while its queue has an unfinished task with the same key. */
  unique?: string | undefined;
  /** Instead of refusing, `return` returns the existing task, and `replace` cancels it unless it is running. */
  uniqueMode?: "reject" | "return" | "replace" | undefined;
  /** Holds the key for this long after the task was enqueued, regardless of when it finishes. */
  uniqueFor?: Duration | undefined;
  /**
   * Merges tasks with the same key into one, which has the last payload. It runs once none has been enqueued for `delay`,
   * but no later than `limit` after the first.
   */
  debounce?: { key: string; delay: Duration; limit?: Duration | undefined } | undefined;

  /** A fairness key, such as a tenant ID. The keys of a queue take turns. */
  fairKey?: string | undefined;
  /** Only one task with this key runs at a time in the queue. */
  singleton?: string | undefined;
  /** Like `singleton`, and each task starts only after the previous one has finished. */
  ordered?: string | undefined;
  /** Prefers the worker that last ran a task with this key. */
  sticky?: string | undefined;
  /** Labels that a worker must have. `pool` matches its pool. */
  require?: Readonly<Record<string, string>> | undefined;

  /** Stored with the task and passed to its handler. Keys that start with `rowlock.` are reserved. */
  labels?: Readonly<Record<string, string>> | undefined;
  /** A W3C traceparent. Default: that of the active OpenTelemetry span. */
  traceContext?: string | undefined;

  /** IDs of tasks that must complete first. */
  dependsOn?: readonly string[] | undefined;
  /** IDs of tasks that must fail first, for compensation. */
  dependsOnFailure?: readonly string[] | undefined;
  /** IDs of tasks that must finish first, with any outcome. */
  dependsOnEnd?: readonly string[] | undefined;
  /** In a workflow: names of tasks that must complete first. */
  after?: readonly string[] | undefined;
  /** In a workflow: names of tasks that must fail first. */
  afterFailure?: readonly string[] | undefined;
  /** In a workflow: names of tasks that must finish first, with any outcome. */
  afterEnd?: readonly string[] | undefined;
  /** Cancels the task instead of dead-lettering it if a required dependency fails. In a workflow, not while that is a dead letter. */
  cancelOnParentFailure?: boolean | undefined;
  /** The ID of a batch to add it to. The batch must be open, unless the handler of one of its tasks is calling. */
  inBatch?: string | undefined;
}

const KNOWN: Record<keyof TaskOptions, true> = {
  queue: true,
  priority: true,
  delay: true,
  runAt: true,
  maxAttempts: true,
  maxWorkerDeaths: true,
  timeout: true,
  ttl: true,
  giveUpAfter: true,
  cost: true,
  backoff: true,
  onFailure: true,
  unique: true,
  uniqueMode: true,
  uniqueFor: true,
  debounce: true,
  fairKey: true,
  singleton: true,
  ordered: true,
  sticky: true,
  require: true,
  labels: true,
  traceContext: true,
  dependsOn: true,
  dependsOnFailure: true,
  dependsOnEnd: true,
  after: true,
  afterFailure: true,
  afterEnd: true,
  cancelOnParentFailure: true,
  inBatch: true,
};

/** Throws for an unknown task option. For those of BullMQ, it names the equivalent. */
export const checkTaskOptions = optionCheck<TaskOptions>("a task", KNOWN, {
  attempts: "use maxAttempts",
  jobId: "use unique or requestId",
  deduplication: "use unique or debounce",
  repeat: "use client.schedules",
  parent: "use dependsOn or client.workflows",
  removeOnComplete: "use the queue's retention",
  removeOnFail: "use client.delete, or the queue's dead-letter retention (deadLetterRetention)",
});

const checkTarget = optionCheck("onFailure", { kind: true, queue: true });

const BACKOFF_ADVICE = 'use { initial: "1s", multiplier: 2 } or { delays: ["1m"] }';
const checkBackoff = optionCheck<Backoff>(
  "backoff",
  { initial: true, maximum: true, multiplier: true, delays: true },
  { type: BACKOFF_ADVICE, delay: BACKOFF_ADVICE },
);

const checkDebounce = optionCheck(
  "debounce",
  { key: true, delay: true, limit: true },
  { id: "use key", ttl: "use delay" },
);

/** A Backoff message. */
export interface ApiBackoff {
  initial_seconds?: number | undefined;
  maximum_seconds?: number | undefined;
  multiplier?: number | undefined;
  delays_seconds?: (number | undefined)[] | undefined;
}

/** Returns the seconds of an exponential backoff after a number of failures, before jitter. */
export function exponentialDelay(failures: number, b: ApiBackoff): number {
  const initial = b.initial_seconds || 1;
  return Math.min(initial * (b.multiplier || 2) ** (failures - 1), b.maximum_seconds || Math.max(3600, initial));
}

/** Converts a backoff to the API's form. */
export function apiBackoff(b: Backoff | undefined): ApiBackoff | undefined {
  if (!b) return undefined;
  if (typeof b !== "object" || Array.isArray(b))
    throw new RowlockError("invalid", `backoff must be an object: ${BACKOFF_ADVICE}`);
  checkBackoff(b);
  return {
    initial_seconds: seconds(b.initial, "backoff.initial"),
    maximum_seconds: seconds(b.maximum, "backoff.maximum"),
    multiplier: b.multiplier,
    delays_seconds: b.delays?.map((d) => seconds(d, "backoff.delays")),
  };
}

/** The names that a task's options can have beside those of `TaskOptions`, depending on the call. */
const OTHER_NAMES = ["signal", "requestId", "aliases", "payload", "result"];

/** Returns options whose fields are all own properties. Spreading them would lose inherited ones, such as the getters of a class. */
export function ownOptions<T extends object>(options: T): T {
  if (!checkShape(options, "a task")) return options;
  const prototype = Object.getPrototypeOf(options);
  if (prototype === Object.prototype || prototype === null) return options;
  const inherited = [...Object.keys(KNOWN), ...OTHER_NAMES].filter((name) => Reflect.get(options, name) !== undefined);
  return { ...options, ...Object.fromEntries(inherited.map((name) => [name, Reflect.get(options, name)])) };
}

/**
 * Combines two sets of options. An option that is undefined keeps its default, and so does a queue that is null. Any option that says when
 * the task runs replaces a default `delay` or `runAt`.
 */
export function mergeOptions(defaults: TaskOptions, given: TaskOptions): TaskOptions {
  const merged: Record<string, unknown> = { ...defaults };
  const own = ownOptions(given) as Record<string, unknown>;
  if ((own.delay ?? own.runAt ?? undefined) !== undefined || own.debounce) {
    delete merged.delay;
    delete merged.runAt;
  }
  for (const name of Object.keys(own)) {
    const value = own[name];
    if (value !== undefined && !(value === null && name === "queue")) merged[name] = value;
  }
  if (merged.onFailure) merged.onFailure = failureTarget(merged.onFailure); // a sandbox cannot send the handler's function
  return merged;
}

/** Returns the option `onFailure` as plain data, which is also the API's form. */
function failureTarget(given: unknown): FailureTarget {
  if (typeof given === "string") return { kind: given };
  const { kind, queue, of, handlesFailures } = given as Record<string, unknown>;
  if (typeof kind !== "string" || (of && !handlesFailures))
    throw new RowlockError("invalid", "onFailure takes the result of failureHandler, a kind, or { kind, queue }");
  if (!handlesFailures) checkTarget(given);
  return { kind, queue: queue as string | undefined };
}

/** Copies labels. Spreading a Map would lose its entries. */
function labelsOf(labels: TaskOptions["labels"]): TaskOptions["labels"] {
  return labels && (types.isMap(labels) ? Object.fromEntries(labels as Map<string, string>) : { ...labels });
}

/** Returns the option `giveUpAfter` in seconds. Unlike for `ttl`, 0 is not the default. */
function giveUpSeconds(period: Duration | undefined): number | undefined {
  const length = isNegative(period) ? 0 : seconds(period, "giveUpAfter");
  if (length === undefined || (length > 0 && length <= MAX_SECONDS)) return length;
  throw new RowlockError("invalid", `giveUpAfter must be above 0 and at most 100 years, not ${inspect(period)}`);
}

/** Checks the option `cost` before it is encoded, because JSON would turn NaN into the default. */
function validCost(cost: number | undefined): number | undefined {
  if (cost === undefined || cost === null) return undefined;
  if (Number.isInteger(cost) && cost >= 1 && cost <= 1_000_000) return cost;
  throw new RowlockError("invalid", `cost must be an integer from 1 to 1,000,000, not ${inspect(cost)}`);
}

/** Converts options to the API's form. The result shares nothing with them. */
export function apiOptions(o: TaskOptions): Record<string, unknown> {
  checkTaskOptions(o);
  if (o.singleton !== undefined && o.ordered !== undefined)
    throw new RowlockError("invalid", "singleton and ordered cannot be combined: ordered implies singleton");
  checkDebounce(o.debounce || undefined);
  if (o.debounce && (o.unique !== undefined || o.uniqueMode !== undefined || o.delay !== undefined)) {
    throw new RowlockError("invalid", "debounce has its own key and delay: omit unique, uniqueMode and delay");
  }
  const dependencies = [
    ...on("task_id", "failure", o.dependsOnFailure),
    ...on("task_id", "any", o.dependsOnEnd),
    ...on("ref", "success", o.after),
    ...on("ref", "failure", o.afterFailure),
    ...on("ref", "any", o.afterEnd),
  ];
  const delay = o.delay === undefined ? undefined : delayOf(o.delay, "delay") / 1000;
  return {
    queue: o.queue ?? "default",
    priority: o.priority,
    delay_seconds: o.debounce ? seconds(o.debounce.delay, "debounce.delay") : delay,
    run_at: timestamp(o.runAt, "runAt"),
    max_attempts: o.maxAttempts,
    max_worker_deaths: o.maxWorkerDeaths,
    timeout_seconds: seconds(o.timeout, "timeout"),
    ttl_seconds: seconds(o.ttl, "ttl"),
    give_up_after_seconds: giveUpSeconds(o.giveUpAfter),
    cost: validCost(o.cost),
    backoff: apiBackoff(o.backoff),
    on_failure: (o.onFailure ?? undefined) === undefined ? undefined : failureTarget(o.onFailure),
    unique_key: o.debounce?.key ?? o.unique,
    unique_mode: o.debounce ? "debounce" : o.uniqueMode,
    unique_window_seconds: seconds(o.uniqueFor, "uniqueFor"),
    debounce_max_seconds: seconds(o.debounce?.limit, "debounce.limit"),
    fair_key: o.fairKey,
    singleton_key: o.ordered ?? o.singleton,
    ordered: o.ordered === undefined ? undefined : true,
    sticky_key: o.sticky,
    require: labelsOf(o.require),
    labels: labelsOf(o.labels),
    trace_context: o.traceContext,
    depends_on: o.dependsOn?.slice(),
    dependencies: dependencies.length > 0 ? dependencies : undefined,
    on_parent_failure: o.cancelOnParentFailure ? "cancel" : undefined,
    batch_id: o.inBatch,
  };
}

function on(field: "task_id" | "ref", when: string, list: readonly string[] | undefined): object[] {
  return (list ?? []).map((name) => ({ [field]: name, when }));
}

/** Formats an optional time for the API. */
export function timestamp(at: Date | undefined, name: string): string | undefined {
  if (at === undefined) return undefined;
  if (!types.isDate(at) || Number.isNaN(at.getTime())) throw new RowlockError("invalid", `${name} is not a valid Date`);
  return at.toISOString();
}
