import type { ApiTask } from "../api-task.js";
import { clearTimeout, performance, setTimeout } from "../clock.js";
import { RowlockError } from "../errors.js";
import { outsideRequests } from "../neutral.js";
import { onAbort } from "../signals.js";
import type { Entry } from "../steps/store.js";
import type { Caller } from "../transport/caller.js";
import { type Deadline, watchDeadline } from "./deadline.js";
import type { ShortCalls } from "./short-calls.js";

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

/** What a poll says about one wait. */
interface Status {
  state: string;
  response?: WaitAnswer;
}

/** How a shared wait ends. After `unanswered`, only a request of its own can tell what is wrong. */
export type Outcome = WaitAnswer | "timeout" | "unanswered";

interface Waiter {
  wait: TaskWait;
  /** Until then, rounds skip it. */
  notBefore: number;
  /** Its deadline has passed, so the next poll is its last. */
  isExpired: boolean;
  /** Stops watching its signal and its deadline, and resolves its promise. */
  settle(outcome: Outcome): void;
}

/** What a group of waits is doing. */
type State = { name: "idle" } | { name: "pausing"; timer: NodeJS.Timeout } | Polling;

interface Polling {
  name: "polling";
  controller: AbortController;
  /** Its request waits for a turn among the short calls. */
  isQueued: boolean;
}

/** The servers' limit for one request. */
const MAX_WAITS = 1_000;

// Times are in milliseconds.

/** The pause between rounds is at least this for each wait, so that polling takes a fixed share of the time. */
const PAUSE_PER_WAIT = 0.1;
const SHORTEST_PAUSE = 20;
const LONGEST_PAUSE = 2_000;

/**
 * Polls for the waits of one token, with one request at a time. It asks about all of them in rounds, and about a single one when that
 * begins and at its deadline. The pause between rounds grows while no wait begins or ends.
 *
 * Invariants:
 * - The state is not `idle` while there are waiters.
 * - `#urgent` is a subset of `#waiters`.
 */
export class SharedWaits {
  #state: State = { name: "idle" };
  readonly #waiters = new Set<Waiter>();
  /** The waiters to ask about before the next round. */
  readonly #urgent = new Set<Waiter>();
  /** When a wait last began or ended. */
  #activeAt = 0;
  /** When the last round ended. */
  #roundAt = 0;
  #responses = 0;

  constructor(
    private readonly link: Caller,
    private readonly shortCalls: ShortCalls,
    /** The result of the token function. It is undefined if the client has none. */
    private readonly token: string | undefined,
  ) {}

  get isIdle(): boolean {
    return this.#waiters.size === 0;
  }

  /** Waits until a deadline. The first poll is after `delay`. An aborted wait ends as `unanswered`. */
  wait(wait: TaskWait, deadline: Deadline, delay: number): Promise<Outcome> {
    return new Promise((resolve) => {
      if (deadline.signal?.aborted) return resolve("unanswered");

      const forgetSignal = onAbort(deadline.signal, () => this.#end(waiter, "unanswered"));
      const forgetDeadline = watchDeadline(deadline, {
        responses: () => this.#progress(),
        expire: () => this.#expire(waiter),
        giveUp: () => this.#end(waiter, "timeout"),
      });
      const waiter: Waiter = {
        wait,
        notBefore: performance.now() + delay,
        isExpired: false,
        settle(outcome) {
          forgetSignal();
          forgetDeadline();
          resolve(outcome);
        },
      };
      this.#add(waiter);
      if (delay === 0) this.#hurry(waiter);
    });
  }

  /** Ends all waits as `unanswered`. */
  release(): void {
    for (const waiter of this.#waiters) this.#end(waiter, "unanswered");
  }

  #add(waiter: Waiter): void {
    this.#activeAt = performance.now();
    this.#waiters.add(waiter);
    if (this.#waiters.size > 1) return;

    this.#roundAt = this.#activeAt;
    this.#schedule();
  }

  #end(waiter: Waiter, outcome: Outcome): void {
    if (!this.#waiters.delete(waiter)) return;
    this.#urgent.delete(waiter);
    this.#activeAt = performance.now();
    waiter.settle(outcome);
    if (!this.isIdle) return;

    if (this.#state.name === "polling") this.#state.controller.abort();
    this.#schedule();
  }

  #expire(waiter: Waiter): void {
    waiter.isExpired = true;
    this.#hurry(waiter);
  }

  #hurry(waiter: Waiter): void {
    this.#urgent.add(waiter);
    if (this.#urgent.size === 1) this.#schedule();
  }

  /** Returns a count that grows while the servers respond to this group, or to the calls that its request is queued behind. */
  #progress(): number {
    const isQueued = this.#state.name === "polling" && this.#state.isQueued;
    return this.#responses + (isQueued ? this.shortCalls.ended : 0);
  }

  /** Sets the timer for the next poll, if one is needed. A poll in progress does that when it ends. */
  #schedule(): void {
    if (this.#state.name === "polling") return;
    if (this.#state.name === "pausing") clearTimeout(this.#state.timer);
    if (this.isIdle) {
      this.#state = { name: "idle" };
      return;
    }

    const timer = outsideRequests(() => setTimeout(() => void this.#poll(), this.#pause()));
    this.#state = { name: "pausing", timer };
  }

  /** Returns the time until the next poll. Urgent waiters wait briefly for more. */
  #pause(): number {
    if (this.#urgent.size > 0) return Math.min(this.#waiters.size * PAUSE_PER_WAIT, SHORTEST_PAUSE);
    return Math.max(Math.ceil(this.#nextRound() - performance.now()), 0);
  }

  #nextRound(): number {
    const quiet = this.#roundAt - this.#activeAt;
    const pause = Math.max(SHORTEST_PAUSE, this.#waiters.size * PAUSE_PER_WAIT, quiet / 2);
    return this.#roundAt + Math.min(pause, LONGEST_PAUSE);
  }

  async #poll(): Promise<void> {
    const now = performance.now();
    const isRound = this.#urgent.size === 0 || now >= this.#nextRound();
    const isDue = (waiter: Waiter): boolean => waiter.isExpired || waiter.notBefore <= now;
    const due = isRound ? [...this.#waiters].filter(isDue) : [...this.#urgent];
    this.#urgent.clear();

    const polling: Polling = { name: "polling", controller: new AbortController(), isQueued: false };
    this.#state = polling;
    await this.#ask(due, polling);
    this.#state = { name: "idle" };

    if (isRound) this.#roundAt = performance.now();
    this.#schedule();
  }

  /** Asks once about each of the waiters. A response can cover fewer than its request. */
  async #ask(waiters: Waiter[], polling: Polling): Promise<void> {
    // A waiter that expires during this poll gets another.
    const expired = new Set(waiters.filter((waiter) => waiter.isExpired));
    try {
      while (waiters.length > 0) {
        const statuses = await this.#request(waiters.slice(0, MAX_WAITS), polling);
        const answered = waiters.splice(0, statuses.length);
        for (const [i, waiter] of answered.entries()) {
          const outcome = outcomeOf(statuses[i] as Status) ?? (expired.has(waiter) ? "timeout" : undefined);
          if (outcome) this.#end(waiter, outcome);
        }
      }
    } catch (error) {
      if (isPassing(error)) return;
      for (const waiter of waiters) this.#end(waiter, "unanswered");
    }
  }

  /** Makes one request, when it is its turn. It returns at least one status. */
  async #request(waiters: Waiter[], polling: Polling): Promise<Status[]> {
    const { signal } = polling.controller;
    const body = { waits: waiters.map((waiter) => waiter.wait) };
    const send = (): Promise<{ statuses?: Status[] }> => {
      polling.isQueued = false;
      return this.link.call({ method: "POST", path: "/tasks:poll", body, signal, reads: true, token: this.token });
    };
    polling.isQueued = true;
    const response = await this.shortCalls.run(send, { until: Number.POSITIVE_INFINITY, signal });
    if (!response?.statuses?.length) throw new RowlockError("internal", "the response has no status");

    this.#responses++;
    return response.statuses;
  }
}

/** Returns how a status ends its wait, or undefined if the wait continues. */
function outcomeOf({ state, response }: Status): Outcome | undefined {
  if (response) return response;
  return state === "unspecified" ? "unanswered" : undefined;
}

/** Reports whether a wait continues after an error. */
export function isPassing(error: unknown): boolean {
  return RowlockError.is(error, "overloaded") || RowlockError.is(error, "unavailable");
}
