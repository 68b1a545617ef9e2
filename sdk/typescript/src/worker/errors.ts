// The errors with which a handler tells its worker what to do, and those with which the worker stops a handler.
import { type Duration, delayOf } from "../duration.js";
import { messageOf } from "../errors.js";
import { optionCheck } from "../unknown-options.js";

/** @internal The key of an error's effect on the attempt. Unlike `instanceof`, it also identifies errors from another copy of this package. */
export const OUTCOME: unique symbol = Symbol.for("rowlock.outcome");
/** @internal The key of an error that counts as the last cause of another, whose `cause` is taken. */
export const VERDICT = Symbol.for("rowlock.verdict");
/** @internal The key of the text that a worker with payload keys stores for an error; see disclosure.ts. */
export const DISCLOSED = Symbol.for("rowlock.disclosed");

/** The server keeps this many bytes of the reason for a hold. */
export const MAX_HOLD_REASON = 256;

/** @internal Sets the text to disclose for an error. The default is its message, for an error that cannot quote a payload. */
export function disclosing<E extends Error>(error: E, text: string = error.message): E {
  return Object.defineProperty(error, DISCLOSED, { value: text, configurable: true });
}

/**
 * Throw it if a retry is pointless: the task becomes a dead letter.
 *
 * A worker with payload keys encrypts the text of most errors. A string that is passed to `Permanent` or `RetryAfter` is stored as it
 * is, unencrypted.
 */
export class Permanent extends Error {
  override readonly name: string = "Permanent";
  /** @internal */
  readonly [OUTCOME] = "permanent";

  /**
   * @param error a message, or the error to wrap.
   * @param options can give a message its `cause`.
   */
  constructor(error: unknown, options?: { cause?: unknown }) {
    super(messageOf(error), typeof error === "string" ? options : { cause: error });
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
  readonly [OUTCOME] = "snooze";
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
  readonly [OUTCOME] = "retry";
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
  readonly [OUTCOME] = "crashed";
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
