import { performance } from "../clock.js";
import { isLastAttempt } from "../steps/lease-store.js";
import { type StopCause, Stopped } from "./errors.js";
import type { SessionHeartbeats } from "./heartbeats.js";
import type { LeasedTask } from "./leased-task.js";
import type { Outcome } from "./outcome.js";
import type { RunningTask } from "./running.js";
import type { StepBoard } from "./step-board.js";

/** The session, as its leases and those who run them see it. `Session` documents the members. */
export interface LeaseSession {
  readonly leases: ReadonlyMap<string, Lease>;
  readonly heartbeats: SessionHeartbeats;
  readonly steps: StepBoard;
  holds(lease: Lease): boolean;
  confirmStart(lease: Lease, confirmed: () => void): void;
  finish(lease: Lease, outcome: Outcome): void;
  revoke(lease: Lease, reason: string): Promise<void>;
  flushSoon(): void;
}

/**
 * A task that the worker holds, from its receipt until the server has acknowledged or refused its outcome.
 *
 * A lease waits, then runs (`began` is set), and then is finished (`outcome` is set). It can finish without running, and its handler can
 * continue after it has finished.
 *
 * Invariant: `stopped` is set at most once, and never after `outcome`.
 */
export class Lease {
  readonly receivedAt = performance.now();

  // Set by the session.
  outcome: Outcome | undefined;
  /** Whether the worker has held another lease with its token. The dispatcher also sets it. */
  isReissued = false;
  /** Whether its task allows one worker death, and the worker lost contact with the servers before it had an outcome. */
  isGivenUp = false;
  /** Whether the server has refused an earlier outcome as invalid. */
  wasRejected = false;

  // Set by the dispatcher.
  /** `Pace.handlerTime` when it arrived. */
  handlerTime = 0;
  /** When its handler was called, by `performance.now`. */
  began: number | undefined;

  // Set by the executor.
  /** What the handler was given; undefined before the payload is decoded. */
  task: RunningTask | undefined;
  /** How long its sandbox may take to clean up after a timeout. */
  cleanupTime = 0;

  // Set by its journal.
  /** `attempts_left` as the results of journal writes have changed it. */
  attemptsLeft: number | undefined;
  /** Whether the attempt has called the function of a step. */
  hasStartedStep = false;

  #stopped: StopCause | undefined;
  #controller: AbortController | undefined;

  constructor(
    readonly given: LeasedTask,
    readonly session: LeaseSession,
    /** Its entry in the `LeaseBoard`. */
    readonly ticket: number,
  ) {}

  /** Whether its handler has been called. */
  get ran(): boolean {
    return this.began !== undefined;
  }

  /** Why the handler was told to stop, if it was. */
  get stopped(): StopCause | undefined {
    return this.#stopped;
  }

  /** Whether it may be released as unstarted. */
  get canUndo(): boolean {
    return !this.ran && !this.isReissued;
  }

  /** Whether the server may still accept its token. */
  get isHeld(): boolean {
    if (this.outcome) return false;
    return this.stopped === undefined || this.stopped === "shutdown" || this.stopped === "superseded";
  }

  /** The attempt's timeout in milliseconds, counted from the lease; 0 is none. */
  get timeout(): number {
    return (this.given.timeout_seconds ?? 0) * 1000;
  }

  /** When the attempt times out, by `performance.now`, or Infinity. */
  get deadline(): number {
    return this.receivedAt + (this.timeout || Number.POSITIVE_INFINITY);
  }

  get isLastAttempt(): boolean {
    return isLastAttempt(this);
  }

  /** The hold that its outcome puts on its fair key. */
  get keyHold(): { reason: string } | undefined {
    const { outcome } = this;
    return outcome?.kind === "snoozed" && outcome.delay > 0 ? outcome.keyHold : undefined;
  }

  /** Created on first use: a signal costs more than a short handler. */
  get signal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = new AbortController();
      if (this.stopped) this.#controller.abort(new Stopped(this.stopped));
    }
    return this.#controller.signal;
  }

  /** Tells the handler to stop. Only the first cause counts. */
  stop(why: StopCause): void {
    if (this.stopped || this.outcome) return;
    this.#stopped = why;
    this.#controller?.abort(new Stopped(why));
  }

  /** Stops the handler, because the server has refused the token. */
  async revoke(): Promise<void> {
    if (!this.stopped) await this.session.revoke(this, "unknown");
  }

  toString(): string {
    const { id, kind } = this.given;
    return kind ? `task ${id} (${kind})` : `task ${id}`;
  }
}
