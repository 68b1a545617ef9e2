import { part, query } from "./api.js";
import { performance } from "./clock.js";
import { type Duration, milliseconds, sleep } from "./duration.js";
import { RowlockError } from "./errors.js";
import type { ApiTask, State } from "./info.js";
import { type Caller, callersToken, Link } from "./link.js";
import { isPassing, type Outcome, SharedWaits, type TaskWait, type WaitAnswer } from "./shared-waits.js";
import { ShortCalls } from "./short-calls.js";

/** What a wait is for, other than the end of its task. */
export type Condition = Omit<TaskWait, "id"> & { leaves_state?: State };

/**
 * A wait that begins during this many others shares requests. Shared waits count too. Otherwise, each long poll that ends would go to
 * the next wait, and a stream of waits would not share.
 */
const MAX_LONG_POLLS = 256;
/** The duration of one long poll. */
const LONG_POLL = 30_000;
/** The longest pause of a wait that shared requests keep failing for. */
const LONGEST_CHECK_PAUSE = 8_000;

/** Makes the requests of a client's waits, and bounds their number, because each needs a connection. */
export class Waits {
  /** The shared waits by token. A group exists while it has waiters. */
  readonly #groups = new Map<string | undefined, SharedWaits>();
  readonly #shortCalls = new ShortCalls();
  #inProgress = 0;

  constructor(private readonly link: Caller) {}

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
          const outcome = await this.#share({ id, ...awaited }, delay, until, signal);
          if (typeof outcome === "object") return outcome;
          if (outcome === "unanswered") {
            answer = await this.#shortCalls.run(() => this.#ask(id, awaited, 0, until, signal), until, signal);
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
    for (const group of this.#groups.values()) group.release();
  }

  /** Waits among the other waits that have the caller's token, as `SharedWaits.wait` does. */
  async #share(wait: TaskWait, delay: number, until: number, signal: AbortSignal | undefined): Promise<Outcome> {
    const token = await callersToken(this.link.connection);
    const group = this.#groups.getOrInsertComputed(token, () => new SharedWaits(this.link, this.#shortCalls, token));
    const outcome = await group.wait(wait, delay, until, signal);
    if (this.#groups.get(token)?.isIdle) this.#groups.delete(token);
    return outcome;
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
    const found = await this.#shortCalls.run(read, until, signal);
    if (found) return found.task.id;
    const message = `the task with the key ${JSON.stringify(key.unique_key)} is unknown at the timeout`;
    throw new RowlockError("unavailable", message);
  }
}
