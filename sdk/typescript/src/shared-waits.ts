import { clearTimeout, performance, setTimeout } from "./clock.js";
import { RowlockError } from "./errors.js";
import type { ApiTask } from "./info.js";
import type { Call, Caller } from "./link.js";
import { outsideRequests } from "./neutral.js";
import { type ShortCalls, watchDeadline } from "./short-calls.js";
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
  expired: boolean;
  end(outcome: Outcome): void;
}

/** The servers' limit for one request. */
const MAX_WAITS = 1_000;
/** The pause between rounds is at least this for each wait, so that polling takes a fixed share of the time. */
const PAUSE_PER_WAIT = 0.1;
const SHORTEST_PAUSE = 20;
const LONGEST_PAUSE = 2_000;

/**
 * Polls for the waits of one token, with one request at a time. It asks about all of them in rounds, and about a single one when that
 * begins and at its deadline. The pause between rounds grows while no wait begins or ends.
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
  /** The poll in progress waits for its turn among the short calls. */
  #isQueued = false;
  #timer: NodeJS.Timeout | undefined;
  /** Aborts the poll in progress, if there is one. */
  #polling: AbortController | undefined;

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
        () => this.#responses + (this.#isQueued ? this.shortCalls.ended : 0),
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
    this.#timer = outsideRequests(() => setTimeout(() => void this.#poll(), Math.max(pause, 0)));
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
        const statuses = await this.#request(waiters.slice(0, MAX_WAITS), signal);
        if (!statuses.length) throw new RowlockError("internal", "the response has no status");
        this.#responses++;
        for (const [i, waiter] of waiters.splice(0, statuses.length).entries()) {
          const { state, response } = statuses[i] as Status;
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

  /** Makes one request, when it is its turn. */
  async #request(waiters: Waiter[], signal: AbortSignal): Promise<Status[]> {
    const body = { waits: waiters.map((w) => w.wait) };
    const call: Call = { method: "POST", path: "/tasks:poll", body, signal, reads: true, token: this.token };
    const send = (): Promise<{ statuses: Status[] }> => {
      this.#isQueued = false;
      return this.link.call(call);
    };
    this.#isQueued = true;
    const response = await this.shortCalls.run(send, Number.POSITIVE_INFINITY, signal);
    return response?.statuses ?? [];
  }
}

/** Reports whether a wait continues after an error. */
export function isPassing(e: unknown): boolean {
  return RowlockError.is(e, "overloaded") || RowlockError.is(e, "unavailable");
}
