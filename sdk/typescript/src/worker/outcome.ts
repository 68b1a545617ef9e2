// How an attempt can end, and which end follows from what its handler returned or threw.
import type { Loss } from "../values/json.js";
import { chainOf, findEffect, summaryOf } from "./causes.js";
import type { StopCause } from "./errors.js";

/** The handler has returned. */
export interface Completed {
  kind: "completed";
  result: unknown;
  /** The result after the codec. */
  bytes: Uint8Array;
  /** What JSON has not preserved of the result. */
  loss?: Loss | undefined;
}

/** The attempt counts against the task. */
export interface Failure {
  kind: "failed";
  error: unknown;
  /** What the servers store. */
  message: string;
  /** The encrypted text of the error, if `message` conceals it; see disclosure.ts. */
  detail?: Uint8Array | undefined;
  /** The task becomes a dead letter, even if it has attempts left. */
  permanent: boolean;
  /** It counts as a death of the worker. */
  crashed: boolean;
  /** The shortest delay before the next attempt, in milliseconds. */
  retryAfter: number;
}

/** The task runs again after a delay, in milliseconds. */
export interface Snoozed {
  kind: "snoozed";
  delay: number;
  keyHold?: { reason: string };
}

/** The entries that a task waits for: the first of them, or all. */
export interface Suspension {
  entries: number[];
  first: boolean;
  /** A graceful cancellation does not interrupt the wait. */
  shielded?: boolean | undefined;
}

/** The task returns to its queue at once. */
export interface Released {
  kind: "released";
}

/** Accompanies the outcomes `completed` and `suspended`. */
export interface Missed {
  /** The names of the recorded steps that the attempt has not reached. */
  missed?: string[] | undefined;
}

/** How an attempt ended. Only a failure uses up one of the task's attempts. */
export type Outcome = Missed & (Completed | Failure | Snoozed | ({ kind: "suspended" } & Suspension) | Released);

export const RELEASED: Released = { kind: "released" };

/** The bounds of the snooze of a task whose payload key is missing, in milliseconds. */
const MIN_KEY_WAIT = 10_000;
const MAX_KEY_WAIT = 300_000;

/** The request to stop that a handler had received when it threw. */
export interface Stop {
  why: StopCause;
  /** The attempt's timeout, in milliseconds. */
  timeout: number;
}

/** Returns the outcome of a handler that threw. */
export function outcomeOf(error: unknown, stop?: Stop): Failure | Snoozed | Released {
  const snoozed = snoozeIn(error);
  if (snoozed) return snoozed;

  const failure = failureOf(error);
  if (!stop) return failure;

  // The handler is not to blame for the other causes.
  const counts = failure.permanent || stop.why === "cancelled" || stop.why === "timeout";
  if (!counts) return RELEASED;
  const message = stop.why === "timeout" ? afterTimeout(stop.timeout, failure.message) : failure.message;
  return { ...failure, message, crashed: false };
}

/** Returns the failure that an error describes. */
export function failureOf(error: unknown): Failure {
  const chain = chainOf(error);
  const permanent = findEffect(chain, "permanent") !== undefined;
  return {
    kind: "failed",
    error,
    message: summaryOf(chain),
    permanent,
    crashed: !permanent && findEffect(chain, "crashed") !== undefined,
    retryAfter: findEffect(chain, "retry")?.delay ?? 0,
  };
}

/** Returns the outcome of a value that is a `Snooze`, or has one among its causes. A handler may throw or return it. */
export function snoozeIn(value: unknown): Snoozed | undefined {
  const snooze = findEffect(chainOf(value), "snooze");
  if (!snooze) return undefined;

  const { delay, keyHold } = snooze;
  return keyHold ? { kind: "snoozed", delay, keyHold } : { kind: "snoozed", delay };
}

/** Returns the message of a failure that follows a timeout of this many milliseconds. */
export function afterTimeout(timeout: number, message: string): string {
  return `timed out after ${timeout / 1000} s: ${message}`;
}

/** Returns the outcome of a task whose key another worker may have: a snooze for as long as the task has existed, within bounds. */
export function waitForKey(enqueuedAt: Date): Snoozed {
  const age = Date.now() - enqueuedAt.getTime();
  return { kind: "snoozed", delay: Math.min(Math.max(age, MIN_KEY_WAIT), MAX_KEY_WAIT) };
}
