import { type Duration, delayOf } from "../duration.js";
import { isError, messageOf } from "../errors.js";
import { optionCheck } from "../unknown-options.js";

// Unlike instanceof, a brand also identifies errors from another copy of this package.
const brand = Symbol.for("rowlock.outcome");
/** @internal The key of an error's kind. */
export const OUTCOME: symbol = brand;
/** @internal The key of an error that counts as the last cause of another, whose `cause` is taken. */
export const VERDICT = Symbol.for("rowlock.verdict");
/** @internal The key of the text that a worker with payload keys stores for an error; see disclosure.ts. */
export const DISCLOSED = Symbol.for("rowlock.disclosed");
/** How many causes of an error are examined. Chains can be circular. */
const MAX_CAUSES = 20;
/** How many members of nested AggregateErrors are examined. */
const MAX_ERRORS = 100_000;
/** How many members of an AggregateError its text includes. */
const MAX_MEMBERS = 10;
/** The bounds of the snooze of a task whose payload key is missing. */
const MIN_KEY_WAIT = 10_000;
const MAX_KEY_WAIT = 300_000;
/** The server keeps this many bytes of the reason for a hold. */
export const MAX_HOLD_REASON = 256;

/** @internal Sets the text to disclose for an error. The default is its message, for an error that cannot quote a payload. */
export function disclosing<E extends Error>(error: E, text: string = error.message): E {
  return Object.defineProperty(error, DISCLOSED, { value: text, configurable: true });
}

/**
 * Throw it if a retry is pointless: the task becomes a dead letter.
 *
 * A worker with payload keys stores most errors as their class. A string that is passed to `Permanent` or `RetryAfter` is stored as it
 * is, unencrypted.
 */
export class Permanent extends Error {
  override readonly name: string = "Permanent";
  /** @internal */
  readonly [brand] = "permanent";

  /** @param error a message, or the error to wrap. */
  constructor(error: unknown) {
    super(messageOf(error), typeof error === "string" ? undefined : { cause: error });
    if (typeof error === "string") disclosing(this);
  }
}

/** The options of `Snooze`. */
export interface SnoozeOptions {
  /**
   * No task with the same fair key starts in the queue until the delay has passed. For a task without a key, it holds the queue's tasks
   * without a key.
   */
  holdKey?: boolean | undefined;
  /** Shown with the hold. */
  reason?: string | undefined;
}

const checkSnooze = optionCheck<SnoozeOptions>("Snooze", { holdKey: true, reason: true });

/** Throw or return it to run the task again later, without counting an attempt. */
export class Snooze extends Error {
  override readonly name: string = "Snooze";
  /** @internal */
  readonly [brand] = "snooze";
  /** In milliseconds. */
  readonly delay: number;
  /** Present if it holds the task's fair key. */
  declare readonly keyHold?: { reason: string };

  constructor(delay: Duration, options?: SnoozeOptions) {
    super(`snoozed for ${typeof delay === "number" ? `${delay} ms` : delay}`);
    checkSnooze(options);
    this.delay = delayOf(delay, "Snooze");
    if (options?.holdKey) this.keyHold = { reason: String(options.reason ?? "") };
  }
}

/** Throw it to delay the next attempt by at least this long, even if the backoff is shorter. */
export class RetryAfter extends Error {
  override readonly name: string = "RetryAfter";
  /** @internal */
  readonly [brand] = "retry";
  /** In milliseconds. */
  readonly delay: number;

  constructor(error: unknown, delay: Duration) {
    super(messageOf(error), typeof error === "string" ? undefined : { cause: error });
    if (typeof error === "string") disclosing(this);
    this.delay = delayOf(delay, "RetryAfter");
  }
}

/** @internal The process of a sandboxed handler died. This counts as a worker death rather than a failure. */
export class Crashed extends Error {
  override readonly name: string = "Crashed";
  readonly [brand] = "crashed";
}

/**
 * Why a handler must stop:
 *
 * - `cancelled`: the task was cancelled
 * - `timeout`: the attempt exceeded the task's timeout
 * - `shutdown`: the worker is stopping, and its grace period has expired
 * - `lease_lost`: the server revoked the lease, or was unreachable for the session TTL
 * - `superseded`: the next tick of the task's schedule is waiting for it
 */
export type StopCause = "cancelled" | "timeout" | "shutdown" | "lease_lost" | "superseded";

const CAUSES: Record<StopCause, string> = {
  cancelled: "the task was cancelled",
  timeout: "the attempt timed out",
  shutdown: "the worker is stopping",
  lease_lost: "the lease is lost",
  superseded: "the next tick of the schedule is waiting",
};

/** The reason of a task's `signal`. */
export class Stopped extends Error {
  override readonly name: string = "Stopped";

  constructor(readonly why: StopCause) {
    super(CAUSES[why]);
    disclosing(this);
  }
}

export interface Failure {
  kind: "failed";
  error: unknown;
  message: string;
  permanent: boolean;
  crashed: boolean;
  retryAfter: number;
}

export interface Snoozed {
  kind: "snoozed";
  delay: number;
  keyHold?: { reason: string };
}

type Incomplete = Failure | Snoozed | { kind: "released" };

/** How an attempt ended. */
export type Outcome = { kind: "completed"; result: unknown } | ({ kind: "suspended" } & Suspension) | Incomplete;

/** Returns an error followed by its causes. */
export function chainOf(error: unknown): unknown[] {
  const chain = [error];
  try {
    for (let e = (error as Error | undefined)?.cause; e != null && chain.length < MAX_CAUSES; e = (e as Error).cause) {
      if (chain.includes(e)) break;
      chain.push(e);
    }
    chain.push(...chain.flatMap((e) => (e as { [VERDICT]?: Error } | undefined)?.[VERDICT] ?? []));
  } catch {} // a getter threw
  return chain;
}

/** Returns an error, its causes, and the members of any AggregateError among them. */
export function causesOf(error: unknown): Set<unknown> {
  const causes = new Set(chainOf(error));
  try {
    for (const e of causes) {
      const members = (e as AggregateError | undefined)?.errors;
      if (!Array.isArray(members) || causes.size > MAX_ERRORS) continue;
      for (const cause of members.flatMap(chainOf)) causes.add(cause);
    }
  } catch {} // a getter threw
  return causes;
}

function find<T>(chain: unknown[], kind: string): T | undefined {
  return chain.find((e) => (e as { [brand]?: string } | undefined)?.[brand] === kind) as T | undefined;
}

/** Reports whether an error is a `Permanent` or `RetryAfter`, which tell the worker what to do about their cause. */
export function isWrapper(error: unknown): boolean {
  return (find([error], "permanent") ?? find([error], "retry")) !== undefined;
}

/** Returns the delay that an error asks for, if it or a cause is a `RetryAfter`, and none is a `Permanent`. */
export function retryDelayOf(error: unknown): number | undefined {
  const chain = chainOf(error);
  return find(chain, "permanent") ? undefined : find<RetryAfter>(chain, "retry")?.delay;
}

/** Reports whether an error is not deliberate: neither it nor one of its causes is a `Permanent` or `RetryAfter`. */
export function isUnexpected(error: unknown): boolean {
  return !chainOf(error).some(isWrapper);
}

/** Like `messageOf`, but it includes the members of an AggregateError, and tolerates properties that throw. */
export function textOf(error: unknown, property: "message" | "stack"): string {
  try {
    if (!isError(error)) return messageOf(error);
    const own = String(error[property] || error.message || "");
    const members = membersOf(error).map((e) => (isError(e) && e[property]) || messageOf(e));
    if (property === "stack") return [own || error.name, ...members].join("\nIncluding: ");
    return [own, members.filter((text) => !own.includes(text)).join("; ")].filter(Boolean).join(": ") || error.name;
  } catch {
    return "an unprintable error";
  }
}

/** Returns the first members of an AggregateError with their causes, including those of nested ones. */
function membersOf(error: Error): unknown[] {
  const { errors, name, message } = error as AggregateError;
  const isAggregate = error instanceof AggregateError || name === "AggregateError" || !message;
  if (!isAggregate || !Array.isArray(errors)) return [];
  return [...causesOf({ errors })].filter((e, i) => i > 0 && e !== error).slice(0, MAX_MEMBERS);
}

/** Returns the stacks of an error and its causes. Other properties are omitted, because they often contain credentials. */
export function traceOf(error: unknown): string {
  return chainOf(error)
    .map((e) => textOf(e, "stack"))
    .join("\nCaused by: ");
}

/** Returns the outcome of a handler that threw. `stopped` says whether it had been told to stop. */
export function failed(error: unknown, stopped?: StopCause, timeout = 0): Incomplete {
  const chain = chainOf(error);
  const snooze = find<Snooze>(chain, "snooze");
  if (snooze) return { kind: "snoozed", delay: snooze.delay, ...(snooze.keyHold && { keyHold: snooze.keyHold }) };
  const permanent = find(chain, "permanent") !== undefined;
  if (stopped && stopped !== "cancelled" && stopped !== "timeout" && !permanent) return { kind: "released" };
  const message = chain
    .map((e) => textOf(e, "message"))
    .reduce((all, cause) => (all.includes(cause) ? all : `${all}: ${cause}`));
  return {
    kind: "failed",
    error,
    message: stopped === "timeout" ? `timed out after ${timeout / 1000} s: ${message}` : message,
    permanent,
    crashed: !stopped && !permanent && find(chain, "crashed") !== undefined,
    retryAfter: find<RetryAfter>(chain, "retry")?.delay ?? 0,
  };
}

/** Returns the outcome of a handler that returned. */
export function returned(value: unknown): Outcome {
  return typeof value === "object" && find(chainOf(value), "snooze")
    ? failed(value)
    : { kind: "completed", result: value };
}

/** Returns the outcome of a task whose key another worker may have: a snooze for as long as the task has existed, within bounds. */
export function waitForKey(enqueuedAt: Date): { kind: "snoozed"; delay: number } {
  return { kind: "snoozed", delay: Math.min(Math.max(Date.now() - enqueuedAt.getTime(), MIN_KEY_WAIT), MAX_KEY_WAIT) };
}

/** Accompanies the outcomes `completed` and `suspended`. */
export interface Missed {
  /** The names of the recorded steps that the attempt has not reached. */
  missed?: string[] | undefined;
}

/** The entries that a task waits for: the first of them, or all. */
export interface Suspension {
  entries: number[];
  first: boolean;
  /** A graceful cancellation does not interrupt the wait. */
  shielded?: boolean | undefined;
}
