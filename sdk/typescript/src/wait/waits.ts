// Waits for tasks. Each long poll needs a connection, so only the first waits of a client have one. The others share requests; see
// shared-waits.ts.
import { part, query } from "../api.js";
import type { ApiTask } from "../api-task.js";
import { performance } from "../clock.js";
import { type Duration, milliseconds, sleep } from "../duration.js";
import { RowlockError } from "../errors.js";
import type { State } from "../info.js";
import type { KeyFields } from "../task-ref.js";
import type { Caller } from "../transport/caller.js";
import { Link } from "../transport/link.js";
import { callersToken } from "../transport/token.js";
import { type Deadline, timeLeft } from "./deadline.js";
import { isPassing, SharedWaits, type TaskWait, type WaitAnswer } from "./shared-waits.js";
import { ShortCalls } from "./short-calls.js";

/** What a wait is for, other than the end of its task. */
export type Condition = Omit<TaskWait, "id"> & { leaves_state?: State };

/** The caller's limits for a wait. */
export interface WaitOptions {
  signal?: AbortSignal;
  timeout?: Duration;
}

/** A wait in progress. */
interface Wait extends Deadline {
  id: string;
  condition: Condition;
}

/**
 * A wait that begins during this many others shares requests. Shared waits count too. Otherwise, each long poll that ends would go to
 * the next wait, and a stream of waits would not share.
 */
const MAX_LONG_POLLS = 256;

// Times are in milliseconds.

/** The duration of one long poll. */
const LONG_POLL = 30_000;
/** The time limit for the retries of one request. The wait continues with another. */
const LONGEST_RETRY = 3_600_000;
/** The pause after a request that found no available server. */
const OUTAGE_PAUSE = 1_000;
/** The longest pause of a wait that shared requests keep failing for. */
const LONGEST_SHARING_PAUSE = 8_000;

/** Makes the requests of a client's waits, and bounds their number. */
export class Waits {
  /** The shared waits by token. A group exists while it has waiters. */
  readonly #groups = new Map<string | undefined, SharedWaits>();
  readonly #shortCalls = new ShortCalls();
  #inProgress = 0;

  constructor(private readonly link: Caller) {}

  /** Returns the response that ends a wait for a task, given by its ID or its unique key. */
  async wait(task: string | KeyFields, condition: Condition, { signal, timeout }: WaitOptions): Promise<WaitAnswer> {
    const began = performance.now();
    const until = timeout === undefined ? Number.POSITIVE_INFINITY : began + milliseconds(timeout, "timeout");
    const id = typeof task === "string" ? task : await this.#lookUp(task, { until, signal });
    const wait: Wait = { id, condition, until, signal };

    // A poll would miss a state that the task leaves only briefly. A test double has no connections.
    let isShared = !condition.leaves_state && this.link instanceof Link;
    let delay = 0;
    this.#inProgress++;
    try {
      do {
        if (this.#inProgress <= MAX_LONG_POLLS) isShared = false;
        const answer = isShared ? await this.#share(wait, delay) : await this.#ask(wait, LONG_POLL);
        if (answer) return answer;
        delay = Math.min((performance.now() - began) / 2, LONGEST_SHARING_PAUSE);
      } while (timeLeft(wait) > 0);
    } finally {
      this.#inProgress--;
    }

    const event = condition.checkpoint ? `saved checkpoint ${JSON.stringify(condition.checkpoint)}` : "finished";
    throw new RowlockError("unavailable", `task ${id} has not ${event} within ${timeout}`);
  }

  /** Makes the waits that have no request in progress notice that the link is closed. */
  close(): void {
    for (const group of this.#groups.values()) group.release();
  }

  /** Joins the other waits that have the caller's token after a delay, and returns the response if the wait is over. */
  async #share(wait: Wait, delay: number): Promise<WaitAnswer | undefined> {
    const token = await callersToken(this.link.connection);
    const group = this.#groups.getOrInsertComputed(token, () => new SharedWaits(this.link, this.#shortCalls, token));
    const outcome = await group.wait({ id: wait.id, ...wait.condition }, wait, delay);
    if (this.#groups.get(token)?.isIdle) this.#groups.delete(token);

    if (outcome === "timeout") return undefined;
    if (outcome === "unanswered") return this.#shortCalls.run(() => this.#ask(wait, 0), wait);
    return outcome;
  }

  /** Makes one request that the server holds for up to `longest`, and returns the response if the wait is over. */
  async #ask(wait: Wait, longest: number): Promise<WaitAnswer | undefined> {
    const { id, condition, signal } = wait;
    const left = timeLeft(wait);
    const held = Math.min(left, longest);
    const wait_seconds = Math.max(held, 1) / 1000; // 0 would select the server's default
    try {
      const answer = await this.link.call<WaitAnswer>({
        method: "GET",
        path: `/tasks/${part(id)}:wait${query({ wait_seconds, ...condition })}`,
        wait: held,
        retryFor: Math.min(left, LONGEST_RETRY),
        signal,
      });
      return answer.done ? answer : undefined;
    } catch (error) {
      if (!isPassing(error)) throw error;
      await sleep(OUTAGE_PAUSE, signal);
      return undefined;
    }
  }

  /** Returns the ID of a key's task, trying until a wait's deadline. Polls by key could switch to the key's next task. */
  async #lookUp(key: KeyFields, deadline: Deadline): Promise<string> {
    const path = `/tasks:get${query({ ...key, omit_payload: true })}`;
    const read = (): Promise<{ task: ApiTask }> =>
      this.link.call({ method: "GET", path, signal: deadline.signal, retryFor: timeLeft(deadline) });
    const found = await this.#shortCalls.run(read, deadline);
    if (found) return found.task.id;

    const message = `the task with the key ${JSON.stringify(key.unique_key)} is unknown at the timeout`;
    throw new RowlockError("unavailable", message);
  }
}
