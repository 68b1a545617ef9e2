import { performance } from "../clock.js";
import { isLastAttempt } from "../steps/lease-store.js";
import type { Settled } from "./attempt.js";
import type { LeasedTask } from "./leased-task.js";
import { type StopCause, Stopped } from "./outcome.js";
import type { RunningTask } from "./running.js";
import type { Session } from "./session.js";

/** A task that the worker holds, from its receipt until the server has acknowledged or refused its outcome. */
export class Lease {
  readonly receivedAt = performance.now();
  /** `Pace.handlerTime` when it arrived. */
  handlerTime = 0;
  /** When its handler was called, by `performance.now`. */
  began: number | undefined;
  /** Whether the worker has held another lease with its token. */
  isReissued = false;
  /** What the handler was given; undefined before the payload is decoded. */
  task: RunningTask | undefined;
  /** Why the handler was told to stop. */
  stopped: StopCause | undefined;
  /** Whether its task allows one worker death, and the worker lost contact with the servers before it had an outcome. */
  isGivenUp = false;
  outcome: Settled | undefined;
  /** Whether the server has refused an earlier outcome as invalid. */
  rejected = false;
  /** `attempts_left` as the results of journal writes have changed it. */
  attemptsLeft: number | undefined;
  /** Whether the attempt has called the function of a step. */
  hasStartedStep = false;
  /** How long its sandbox may take to clean up after a timeout. */
  cleanupTime = 0;
  #controller: AbortController | undefined;

  constructor(
    readonly given: LeasedTask,
    readonly session: Session,
    /** Its entry in the `LeaseBoard`. */
    readonly ticket: number,
  ) {}

  /** Whether its handler has been called. */
  get ran(): boolean {
    return this.began !== undefined;
  }

  /** Whether it may be released as unstarted. */
  get canUndo(): boolean {
    return !this.ran && !this.isReissued;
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

  /** Whether the server may still accept its token. */
  get isHeld(): boolean {
    return !this.outcome && (!this.stopped || this.stopped === "shutdown" || this.stopped === "superseded");
  }

  /** Stops the handler, because the server has refused the token. */
  async revoke(): Promise<void> {
    if (!this.stopped) await this.session.revoke(this, "unknown");
  }

  /** Tells the handler to stop. Only the first cause counts. */
  stop(why: StopCause): void {
    if (this.stopped || this.outcome) return;
    this.stopped = why;
    this.#controller?.abort(new Stopped(why));
  }

  toString(): string {
    return `task ${this.given.id}${this.given.kind ? ` (${this.given.kind})` : ""}`;
  }
}
