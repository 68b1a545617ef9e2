import { AsyncResource } from "node:async_hooks";
import { clearTimeout, performance, setTimeout } from "./clock.js";
import { RowlockError } from "./errors.js";
import type { ApiTask } from "./info.js";
import type { Caller } from "./link.js";
import { onAbort } from "./signals.js";
import type { Entry } from "./steps/store.js";

/** A wait for the end of a task, or for its checkpoint. */
export interface TaskWait {
  id: string;
  checkpoint?: string;
  after?: number | undefined;
  omit_payload?: boolean;
}

/** The response to a long poll. */
export interface WaitAnswer {
  task: ApiTask;
  done: boolean;
  checkpoint?: Entry;
}

/** How a shared wait ends. After `unanswered`, only a request of its own can tell what is wrong. */
type Outcome = WaitAnswer | "timeout" | "unanswered";

interface Waiter {
  wait: TaskWait;
  /** Until then, rounds skip it. */
  notBefore: number;
  /** Its deadline has passed, so the next poll is its last. */
  expired: boolean;
  end(outcome: Outcome): void;
}

/** The servers' limit for one request. */
const MAX_WAITS = 1_000;
/** The pause between rounds is at least this for each wait, so that polling takes a fixed share of the time. */
const PAUSE_PER_WAIT = 0.1;
const SHORTEST_PAUSE = 20;
const LONGEST_PAUSE = 2_000;
/** After its deadline, a wait gives up on its last poll once the servers have been silent for this long. */
const SILENCE = 1_000;
/** Longer timers would fire at once. */
const LONGEST_TIMER = 2 ** 31 - 1;

/** The context in which the SDK was loaded. A poll in a waiter's context would inherit its task, its trace and perhaps its token. */
const neutral = new AsyncResource("rowlock.waits");

/**
 * Calls `expire` at a deadline, and `giveUp` once `responses` has then stopped growing. It returns a function that cancels both.
 */
export function watchDeadline(
  until: number,
  responses: () => number,
  giveUp: () => void,
  expire?: () => void,
): () => void {
  if (until === Number.POSITIVE_INFINITY) return () => {};
  let timer: NodeJS.Timeout;
  const watchSilence = (): void => {
    const seen = responses();
    timer = setTimeout(() => (responses() === seen ? giveUp() : watchSilence()), SILENCE);
  };
  const watch = (): void => {
    const left = Math.max(Math.ceil(until - performance.now()), 0);
    timer = setTimeout(check, Math.min(left, LONGEST_TIMER));
  };
  const check = (): void => {
    if (performance.now() < until) {
      watch();
      return;
    }
    watchSilence();
    expire?.();
  };
  watch();
  return () => clearTimeout(timer);
}

/**
 * Polls for many waits, with one request at a time. It asks about all of them in rounds, and about a single one when that begins and
 * at its deadline. The pause between rounds grows while no wait begins or ends.
 */
export class SharedWaits {
  readonly #waiters = new Set<Waiter>();
  /** The waiters to ask about before the next round. */
  readonly #urgent = new Set<Waiter>();
  /** When a wait last began or ended. */
  #activeAt = 0;
  /** When the last round ended. */
  #roundAt = 0;
  #responses = 0;
  #timer: NodeJS.Timeout | undefined;
  /** Aborts the poll in progress, if there is one. */
  #polling: AbortController | undefined;

  constructor(private readonly link: Caller) {}

  /** Waits until a deadline. The first poll is after `delay`. An aborted wait ends as `unanswered`. */
  wait(wait: TaskWait, delay: number, until: number, signal: AbortSignal | undefined): Promise<Outcome> {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve("unanswered");
      const end = (outcome: Outcome): void => {
        if (!this.#waiters.delete(waiter)) return;
        this.#urgent.delete(waiter);
        this.#activeAt = performance.now();
        forgetSignal();
        forgetDeadline();
        resolve(outcome);
        if (this.#waiters.size > 0) return;
        clearTimeout(this.#timer);
        this.#polling?.abort();
      };
      const expire = (): void => {
        waiter.expired = true;
        this.#hurry(waiter);
      };
      this.#activeAt = performance.now();
      const waiter = { wait, notBefore: this.#activeAt + delay, expired: false, end };
      const forgetSignal = onAbort(signal, () => end("unanswered"));
      const forgetDeadline = watchDeadline(
        until,
        () => this.#responses,
        () => end("timeout"),
        expire,
      );
      if (this.#waiters.size === 0) this.#roundAt = this.#activeAt;
      this.#waiters.add(waiter);
      if (delay === 0) this.#hurry(waiter);
      else if (this.#waiters.size === 1) this.#schedule();
    });
  }

  /** Ends all waits as `unanswered`. */
  release(): void {
    for (const waiter of this.#waiters) waiter.end("unanswered");
  }

  #hurry(waiter: Waiter): void {
    this.#urgent.add(waiter);
    if (this.#urgent.size === 1) this.#schedule();
  }

  /** Sets the timer for the next poll. A poll in progress does that when it ends. */
  #schedule(): void {
    clearTimeout(this.#timer);
    if (this.#polling || this.#waiters.size === 0) return;
    const gathering = Math.min(this.#waiters.size * PAUSE_PER_WAIT, SHORTEST_PAUSE); // for more urgent waiters
    const pause = this.#urgent.size > 0 ? gathering : Math.ceil(this.#nextRound() - performance.now());
    this.#timer = neutral.runInAsyncScope(() => setTimeout(() => void this.#poll(), Math.max(pause, 0)));
  }

  #nextRound(): number {
    const quiet = this.#roundAt - this.#activeAt;
    const pause = Math.max(SHORTEST_PAUSE, this.#waiters.size * PAUSE_PER_WAIT, quiet / 2);
    return this.#roundAt + Math.min(pause, LONGEST_PAUSE);
  }

  async #poll(): Promise<void> {
    const now = performance.now();
    const isRound = this.#urgent.size === 0 || now >= this.#nextRound();
    const isDue = (w: Waiter): boolean => w.expired || w.notBefore <= now;
    const due = isRound ? [...this.#waiters].filter(isDue) : [...this.#urgent];
    this.#urgent.clear();
    this.#polling = new AbortController();
    await this.#ask(due, this.#polling.signal);
    this.#polling = undefined;
    if (isRound) this.#roundAt = performance.now();
    this.#schedule();
  }

  /** Polls once for each of the waiters. */
  async #ask(waiters: Waiter[], signal: AbortSignal): Promise<void> {
    const last = new Set(waiters.filter((w) => w.expired));
    try {
      while (waiters.length > 0) {
        const body = { waits: waiters.slice(0, MAX_WAITS).map((w) => w.wait) };
        const { statuses } = await this.link.call<{ statuses: { state: string; response?: WaitAnswer }[] }>({
          method: "POST",
          path: "/tasks:poll",
          body,
          signal,
          reads: true,
        });
        if (!statuses.length) throw new RowlockError("internal", "the response has no status");
        this.#responses++;
        for (const [i, waiter] of waiters.splice(0, statuses.length).entries()) {
          const { state, response } = statuses[i] as (typeof statuses)[number];
          if (response) waiter.end(response);
          else if (state === "unspecified") waiter.end("unanswered");
          else if (last.has(waiter)) waiter.end("timeout");
        }
      }
    } catch (e) {
      // Waits continue through an outage.
      if (isPassing(e)) return;
      for (const waiter of waiters) waiter.end("unanswered");
    }
  }
}

/** Reports whether a wait continues after an error. */
export function isPassing(e: unknown): boolean {
  return RowlockError.is(e, "overloaded") || RowlockError.is(e, "unavailable");
}
