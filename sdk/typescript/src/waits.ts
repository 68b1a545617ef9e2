import { part, query } from "./api.js";
import { performance } from "./clock.js";
import { type Duration, milliseconds, sleep } from "./duration.js";
import { RowlockError } from "./errors.js";
import type { ApiTask, State } from "./info.js";
import { type Caller, Link } from "./link.js";
import { isPassing, SharedWaits, type TaskWait, type WaitAnswer, watchDeadline } from "./shared-waits.js";
import { onAbort } from "./signals.js";

/** What a wait is for, other than the end of its task. */
export type Condition = Omit<TaskWait, "id"> & { leaves_state?: State };

/**
 * A wait that begins during this many others shares requests. Shared waits count too. Otherwise, each long poll that ends would go to
 * the next wait, and a stream of waits would not share.
 */
const MAX_LONG_POLLS = 256;
/** The limit on the other requests that single waits make. */
const MAX_SHORT_CALLS = 32;
/** The duration of one long poll. */
const LONG_POLL = 30_000;
/** The longest pause of a wait that shared requests keep failing for. */
const LONGEST_CHECK_PAUSE = 8_000;

/** Makes the requests of a client's waits, and bounds their number, because each needs a connection. */
export class Waits {
  readonly #shared: SharedWaits;
  #inProgress = 0;
  #shortCalls = 0;
  #shortCallsEnded = 0;
  /** Each function passes the turn to a queued short call. */
  readonly #queue = new Set<() => void>();

  constructor(private readonly link: Caller) {
    this.#shared = new SharedWaits(link);
  }

  /** Returns the response that ends a wait for a task, given by its ID or its unique key. */
  async wait(
    ref: string | { queue: string; unique_key: string },
    awaited: Condition,
    { signal, timeout }: { signal?: AbortSignal; timeout?: Duration },
  ): Promise<WaitAnswer> {
    const began = performance.now();
    const until = timeout === undefined ? Number.POSITIVE_INFINITY : began + milliseconds(timeout, "timeout");
    const id = typeof ref === "string" ? ref : await this.#lookUp(ref, until, signal);
    // A poll would miss a state that the task leaves only briefly. A test double has no connections.
    const mayShare = !awaited.leaves_state && this.link instanceof Link;
    let hasLongPoll = !mayShare;
    this.#inProgress++;
    try {
      for (let delay = 0; ; delay = Math.min((performance.now() - began) / 2, LONGEST_CHECK_PAUSE)) {
        let answer: WaitAnswer | undefined;
        hasLongPoll ||= this.#inProgress <= MAX_LONG_POLLS;
        if (hasLongPoll) {
          answer = await this.#ask(id, awaited, LONG_POLL, until, signal);
        } else {
          const outcome = await this.#shared.wait({ id, ...awaited }, delay, until, signal);
          if (typeof outcome === "object") return outcome;
          if (outcome === "unanswered") {
            answer = await this.#shortCall(() => this.#ask(id, awaited, 0, until, signal), until, signal);
          }
        }
        if (answer) return answer;
        if (performance.now() >= until) {
          const what = awaited.checkpoint ? `saved checkpoint ${JSON.stringify(awaited.checkpoint)}` : "finished";
          throw new RowlockError("unavailable", `task ${id} has not ${what} within ${timeout}`);
        }
      }
    } finally {
      this.#inProgress--;
    }
  }

  /** Makes the waits that have no request in progress notice that the link is closed. */
  close(): void {
    this.#shared.release();
  }

  /** Makes one request that the server holds for up to `longest`, and returns the response if the wait is over. */
  async #ask(
    id: string,
    awaited: Condition,
    longest: number,
    until: number,
    signal: AbortSignal | undefined,
  ): Promise<WaitAnswer | undefined> {
    const left = Math.max(until - performance.now(), 0);
    const wait = Math.min(left, longest);
    const path = `/tasks/${part(id)}:wait${query({ wait_seconds: Math.max(wait, 1) / 1000, ...awaited })}`;
    try {
      const retryFor = Math.min(left, 3_600_000);
      const answer = await this.link.call<WaitAnswer>({ method: "GET", path, signal, wait, retryFor });
      if (answer.done) return answer;
    } catch (e) {
      if (!isPassing(e)) throw e;
      await sleep(1000, signal);
    }
    return undefined;
  }

  /** Returns the ID of a key's task, trying until a wait's deadline. Polls by key could switch to the key's next task. */
  async #lookUp(key: { unique_key: string }, until: number, signal: AbortSignal | undefined): Promise<string> {
    const path = `/tasks:get${query({ ...key, omit_payload: true })}`;
    const read = () =>
      this.link.call<{ task: ApiTask }>({
        method: "GET",
        path,
        signal,
        retryFor: Math.max(until - performance.now(), 0),
      });
    const found = await this.#shortCall(read, until, signal);
    if (found) return found.task.id;
    const message = `the task with the key ${JSON.stringify(key.unique_key)} is unknown at the timeout`;
    throw new RowlockError("unavailable", message);
  }

  /** Makes a call when it is its turn. It returns undefined if the queue has stalled after the deadline. */
  async #shortCall<T>(call: () => Promise<T>, until: number, signal: AbortSignal | undefined): Promise<T | undefined> {
    if (this.#shortCalls < MAX_SHORT_CALLS) this.#shortCalls++;
    else if (signal?.aborted || !(await this.#turn(until, signal))) {
      return signal?.aborted ? call() : undefined; // an aborted call throws without a request
    }
    try {
      return await call();
    } finally {
      this.#shortCallsEnded++;
      const [next] = this.#queue;
      if (next) next();
      else this.#shortCalls--;
    }
  }

  /** Queues a short call, and reports whether it has got its turn. */
  #turn(until: number, signal: AbortSignal | undefined): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (hasTurn: boolean): void => {
        this.#queue.delete(start);
        forgetSignal();
        forgetDeadline();
        resolve(hasTurn);
      };
      const start = (): void => end(true);
      const giveUp = (): void => end(false);
      const forgetSignal = onAbort(signal, giveUp);
      const forgetDeadline = watchDeadline(until, () => this.#shortCallsEnded, giveUp);
      this.#queue.add(start);
    });
  }
}
