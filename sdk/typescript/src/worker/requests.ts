// Decides when a session makes a request, and what goes into it.
//
// Starts and outcomes accumulate until the end of a turn of the event loop, and outcomes also while other requests are in flight. That
// is what batches them. A request with outcomes also asks for as many tasks as the worker has room for. If there is room and no such
// request, a long poll waits for tasks.
import { setImmediate } from "../clock.js";
import { apiOutcome, sizeOf } from "./api-outcome.js";
import type { ExchangeRequest } from "./exchange.js";
import type { Lease } from "./lease.js";
import type { Outcome } from "./outcome.js";

/** The limits of one request. The size leaves room under the 1 MiB that nginx accepts by default. */
const MAX_OUTCOMES = 1_000;
const MAX_BYTES = 512 << 10;
const MAX_TASKS = 1_000;

/** Outcomes wait while this many requests with outcomes are in flight. */
const MAX_IN_FLIGHT = 2;

/** The session, as its requests see it. */
export interface RequestOwner {
  /** How many more tasks the worker wants, from a long poll or from another request. */
  room(isPoll: boolean): number;
  /** Sends a request with the outcomes of `finished`, handles the response, and returns the new leases. It never rejects. */
  exchange(request: ExchangeRequest, finished: Lease[]): Promise<Lease[]>;
  accept(leases: Lease[]): void;
}

/** A lease whose handler waits until the server knows that it starts. */
interface Start {
  lease: Lease;
  confirmed(): void;
}

/**
 * What a session may still send:
 *
 * - `leasing`: everything.
 * - `finishing`: no more long polls.
 * - `closed`: nothing.
 */
type State = "leasing" | "finishing" | "closed";

/**
 * Batches the starts and outcomes of a session, and asks for tasks.
 *
 * Invariants:
 * - At most one long poll is in flight.
 * - A request asks only for the room that the requests in flight leave, so the worker never gets more tasks than it wants.
 */
export class Requests {
  #state: State = "leasing";
  #starts: Start[] = [];
  /** The leases whose outcomes have not been sent, oldest first. */
  readonly #finished: Lease[] = [];
  #isFlushScheduled = false;

  /** The number of requests with outcomes in flight. */
  #inFlight = 0;
  #isPolling = false;
  /** The number of tasks that the requests in flight have asked for. */
  #requested = 0;
  /** Ends the long poll. */
  readonly #poll = new AbortController();

  constructor(private readonly owner: RequestOwner) {}

  /** Queues a start. `confirmed` is called when its request has ended. */
  addStart(lease: Lease, confirmed: () => void): void {
    this.#starts.push({ lease, confirmed });
  }

  /** Queues the outcome of a lease. */
  addOutcome(lease: Lease): void {
    this.#finished.push(lease);
  }

  /** Sends whatever is due after the current turn of the event loop. */
  flushSoon(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => this.#flush());
  }

  /** Ends the long poll, and makes no other. The server releases any tasks in its lost response. */
  stopPolling(): void {
    if (this.#state === "leasing") this.#state = "finishing";
    this.#poll.abort();
  }

  /** Makes no more requests. */
  close(): void {
    this.#state = "closed";
    this.#poll.abort();
  }

  /** Removes and returns everything that has not been sent. */
  takeUnsent(): { finished: Lease[]; starts: Start[] } {
    return { finished: this.#finished.splice(0), starts: this.#starts.splice(0) };
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    if (this.#state === "closed") return;

    if (this.#starts.length > 0) void this.#sendStarts();
    while (this.#finished.length > 0 && this.#inFlight < MAX_IN_FLIGHT) {
      const maxTasks = this.#room({ isPoll: false });
      void this.#send({ maxTasks }, this.#takeOutcomes());
    }

    const mayPoll = this.#state === "leasing" && this.#inFlight === 0 && !this.#isPolling;
    const maxTasks = mayPoll ? this.#room({ isPoll: true }) : 0;
    if (maxTasks > 0) void this.#send({ maxTasks, poll: this.#poll.signal }, []);
  }

  async #sendStarts(): Promise<void> {
    const starts = this.#starts;
    this.#starts = [];

    // A redelivered task may crash the process, so its start waits for the outcomes of its neighbors. Other starts skip that fsync.
    const mayCrash = starts.some(({ lease }) => lease.given.redelivered);
    const started = starts.map(({ lease }) => lease.given.token);
    await this.#send({ started }, mayCrash ? this.#takeOutcomes() : []);
    for (const start of starts) start.confirmed();
  }

  /** Returns how many tasks a new request may ask for. */
  #room({ isPoll }: { isPoll: boolean }): number {
    const room = this.owner.room(isPoll) - this.#requested;
    return Math.min(Math.max(room, 0), MAX_TASKS);
  }

  /** Removes and returns the leases whose outcomes go into the next request. */
  #takeOutcomes(): Lease[] {
    let count = 0;
    let bytes = 0;
    for (const { outcome } of this.#finished) {
      if (count === MAX_OUTCOMES || bytes >= MAX_BYTES) break;
      count++;
      bytes += sizeOf(outcome as Outcome);
    }
    return this.#finished.splice(0, count);
  }

  async #send(request: ExchangeRequest, finished: Lease[]): Promise<void> {
    const { maxTasks = 0, poll } = request;
    this.#requested += maxTasks;
    if (poll) this.#isPolling = true;
    if (finished.length > 0) this.#inFlight++;

    const leases = await this.owner.exchange({ ...request, outcomes: finished.map(apiOutcome) }, finished);

    this.#requested -= maxTasks;
    if (poll) this.#isPolling = false;
    if (finished.length > 0) this.#inFlight--;
    this.flushSoon();
    if (leases.length > 0) this.owner.accept(leases);
  }
}
