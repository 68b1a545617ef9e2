import { randomUUID } from "node:crypto";
import { url as inspectorUrl } from "node:inspector";
import type { Client } from "../client.js";
import { performance, setImmediate, wallClock } from "../clock.js";
import { messageOf, RowlockError } from "../errors.js";
import { noteCancelling } from "../steps/store.js";
import { apiOutcome, sizeOf } from "./api-outcome.js";
import type { Settled } from "./attempt.js";
import type { Settings } from "./config.js";
import { Exchange, type ExchangeRequest, type ExchangeResponse } from "./exchange.js";
import type { SessionHeartbeats } from "./heartbeats.js";
import { Lease } from "./lease.js";
import { FINISHED, type LeaseBoard } from "./lease-board.js";
import type { LeasedTask } from "./leased-task.js";
import { failed, Permanent, type StopCause, Stopped } from "./outcome.js";
import { StepBoard } from "./step-board.js";

/** The worker, as its session sees it. */
export interface SessionOwner {
  readonly board: LeaseBoard;
  /** How many more tasks it wants, from a long poll or from another request. */
  room(isPoll: boolean): number;
  /** Reports whether the event loop has been blocked for seconds since a time of `performance.now`. */
  stalledSince(time: number): boolean;
  accept(leases: Lease[]): void;
  /** A lease is gone, or its handler must stop for another reason. */
  stop(lease: Lease, why: StopCause): void;
  /** The server has recorded the lease's outcome, or it never will. */
  settled(lease: Lease, recorded: boolean): void;
  drain(): void;
  heartbeatsCrashed(error: Error): void;
}

/** The limits of one request. The size leaves room under the 1 MiB that nginx accepts by default. */
const MAX_OUTCOMES = 1_000;
const MAX_BYTES = 512 << 10;
const MAX_TASKS = 1_000;
/** Outcomes accumulate while this many requests with outcomes are in flight, which is what batches them. */
const MAX_IN_FLIGHT = 2;
const CLOSE_TIMEOUT = 2_000;

/** A worker's registration with the cluster. It holds the leases, and batches their starts and outcomes into requests. */
export class Session {
  /** By token. */
  readonly leases = new Map<string, Lease>();
  readonly #ended = Promise.withResolvers<Error | undefined>();
  /** Resolves when the session is gone, with the error if the worker cannot continue with a new one. */
  readonly ended = this.#ended.promise;
  readonly steps = new StepBoard();
  heartbeats!: SessionHeartbeats;
  readonly #gone = new AbortController();
  readonly #polling = new AbortController();
  readonly #exchange: Exchange;
  #outcomes: Lease[] = [];
  #starts: { lease: Lease; confirmed: () => void }[] = [];
  #inFlight = 0;
  #pollInFlight = false;
  /** The tasks that requests in flight have asked for. */
  #requested = 0;
  #scheduled = false;

  private constructor(
    readonly id: string,
    private readonly client: Client,
    private readonly owner: SessionOwner,
  ) {
    this.#exchange = new Exchange(client.link, id, this.#gone.signal);
  }

  /** Registers a worker, and waits for the cluster until the signal is aborted. */
  static async open(client: Client, settings: Settings, owner: SessionOwner, signal: AbortSignal): Promise<Session> {
    const since = wallClock();
    const { session_id, ttl_seconds } = await client.link.call<{ session_id: string; ttl_seconds: number }>({
      method: "POST",
      path: "/sessions",
      body: { worker: settings.info, request_id: randomUUID() },
      once: true,
      retryFor: Number.POSITIVE_INFINITY,
      signal,
    });
    const session = new Session(session_id, client, owner);
    const data = {
      connection: client.link.connection,
      session: session_id,
      ttl: ttl_seconds * 1000,
      since,
      board: owner.board.memory,
      steps: session.steps.memory,
      // A breakpoint looks like a blocked event loop.
      blockLimit: inspectorUrl() ? Number.POSITIVE_INFINITY : settings.blockLimit,
    };
    session.heartbeats = await client.startHeartbeats(data, {
      revoked: (leases) => {
        for (const { token, reason, ticket } of leases) {
          const lease = session.leases.get(token);
          if (lease && lease.ticket === (ticket ?? lease.ticket)) void session.revoke(lease, reason);
        }
      },
      stopping: (tokens) => {
        for (const lease of tokens.flatMap((token) => session.leases.get(token) ?? [])) owner.stop(lease, "superseded");
      },
      cancelling: (tokens) => {
        for (const lease of tokens.flatMap((token) => session.leases.get(token) ?? [])) noteCancelling(lease.given);
      },
      draining: () => owner.drain(),
      ended: () => session.#end("the session has expired or was evicted"),
      expired: () => session.#giveUp(),
      broken: (e) => {
        owner.heartbeatsCrashed(e);
        session.#end("the session has no heartbeats");
      },
    });
    return session;
  }

  get isOpen(): boolean {
    return !this.#gone.signal.aborted;
  }

  /** Whether closing the session would release a task that has had its one worker death. The session must then expire instead. */
  get hasUnreportedDeath(): boolean {
    return [...this.leases.values()].some((l) => l.isGivenUp && l.ran);
  }

  /** Tells the server that a task is about to start, so that a crash counts against it, and then calls back. */
  confirmStart(lease: Lease, confirmed: () => void): void {
    this.#starts.push({ lease, confirmed });
    this.flushSoon();
  }

  /** Sends a lease's outcome until the server acknowledges or refuses it. */
  finish(lease: Lease, outcome: Settled): void {
    const isGivenUp = lease.isGivenUp && this.isOpen && this.holds(lease);
    lease.outcome = isGivenUp && lease.ran && outcome.kind !== "completed" ? lostContact() : outcome;
    this.owner.board.set(lease.ticket, FINISHED);
    if (isGivenUp || (this.isOpen && !(outcome.kind === "released" && lease.stopped === "lease_lost"))) {
      this.#outcomes.push(lease);
    } else {
      if (this.holds(lease)) this.heartbeats.post({ drop: [lease.given.token] });
      this.#forget(lease, false);
    }
    this.flushSoon();
  }

  /** Sends whatever is due after the current turn of the event loop. */
  flushSoon(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      if (this.isOpen) this.#flush();
    });
  }

  /** Ends the long poll. The server releases any tasks in its lost response. */
  stopPolling(): void {
    this.#polling.abort();
  }

  /** Ends the session. The server releases the remaining leases without counting an attempt. */
  async close(): Promise<void> {
    if (this.isOpen && !this.hasUnreportedDeath) {
      const path = `/sessions/${this.id}`;
      await this.client.link.call({ method: "DELETE", path, once: true, retryFor: CLOSE_TIMEOUT }).catch(() => {}); // or it expires
    }
    this.#end("the worker has stopped");
    await this.heartbeats.stop();
  }

  #flush(): void {
    const starts = this.#starts;
    this.#starts = [];
    const started = starts.map((s) => s.lease.given.token);
    // A redelivered task may crash the process, so its start waits for the outcomes of its neighbours. Other starts skip that fsync.
    const together = starts.some((s) => s.lease.given.redelivered);
    const confirmed = (): void => {
      for (const s of starts) s.confirmed();
    };
    if (started.length > 0) void this.#send({ started }, together ? this.#takeOutcomes() : []).then(confirmed);
    while (this.#outcomes.length > 0 && this.#inFlight < MAX_IN_FLIGHT) {
      void this.#send({ maxTasks: this.#room(false) }, this.#takeOutcomes());
    }
    if (this.#inFlight > 0 || this.#pollInFlight || this.#polling.signal.aborted) return;
    const maxTasks = this.#room(true);
    if (maxTasks > 0) void this.#send({ maxTasks, poll: this.#polling.signal }, []);
  }

  #room(isPoll: boolean): number {
    return Math.min(Math.max(this.owner.room(isPoll) - this.#requested, 0), MAX_TASKS);
  }

  #takeOutcomes(): Lease[] {
    let count = 0;
    for (let bytes = 0; count < this.#outcomes.length && count < MAX_OUTCOMES && bytes < MAX_BYTES; count++) {
      bytes += 100 + sizeOf(this.#outcomes[count]?.outcome as Settled);
    }
    return this.#outcomes.splice(0, count);
  }

  async #send(request: ExchangeRequest, finished: Lease[]): Promise<void> {
    const { maxTasks = 0, poll } = request;
    const sentAt = performance.now();
    this.#requested += maxTasks;
    if (poll) this.#pollInFlight = true;
    if (finished.length > 0) this.#inFlight++;
    let response: ExchangeResponse | undefined;
    try {
      response = await this.#exchange.send({ ...request, outcomes: finished.map(apiOutcome) });
    } catch (e) {
      if (RowlockError.is(e) && e.reason === "unknown_session") this.#end("the session has expired or was evicted");
      else if (!poll?.aborted) this.#end(messageOf(e), e as Error);
    }
    // The new leases come first, because a stopping worker closes the session as soon as it holds none.
    const leases = this.isOpen ? this.#hold(response?.tasks ?? []) : [];
    this.#settle(finished, response?.refused);
    // A lease can end before its start is stored. Its task is then requeued, so the handler must not be called.
    for (const token of request.started ?? []) {
      const ended = response?.refused.has(token) && this.leases.get(token);
      if (ended) this.owner.stop(ended, "lease_lost");
    }
    if (response?.drain) this.owner.drain();
    // While the event loop was blocked, no heartbeat listed these leases, so the server may have given them to another worker.
    if (leases.length > 0 && this.owner.stalledSince(sentAt)) {
      const gone = await this.heartbeats.confirm();
      for (const lease of leases) if (!gone || gone.includes(lease.given.token)) lease.stop("lease_lost");
    }
    this.#requested -= maxTasks;
    if (poll) this.#pollInFlight = false;
    if (finished.length > 0) this.#inFlight--;
    this.flushSoon();
    if (leases.length > 0) this.owner.accept(leases);
  }

  #hold(tasks: LeasedTask[]): Lease[] {
    const leases = tasks.map((t) => new Lease(t, this, this.owner.board.add()));
    if (leases.length === 0) return leases;
    const now = wallClock();
    const hold = leases.map((lease) => {
      const { given, ticket, timeout } = lease;
      const earlier = this.leases.get(given.token);
      if (earlier) {
        // A cluster that starts from copied directories issues tokens again. The new lease is released, and returns with another token.
        this.owner.stop(earlier, "lease_lost");
        lease.isReissued = true;
        lease.stop("superseded");
      }
      this.leases.set(given.token, lease);
      const deadline = now + (timeout || Number.POSITIVE_INFINITY);
      return { taskId: given.id, token: given.token, ticket, deadline, canUndo: lease.canUndo };
    });
    this.heartbeats.post({ hold });
    return leases;
  }

  /** Handles the server's response to outcomes; `refused` is undefined if there was none. */
  #settle(finished: Lease[], refused: Map<string, RowlockError> | undefined): void {
    const drop: string[] = [];
    for (const lease of finished) {
      const error = refused?.get(lease.given.token);
      if (error?.code === "invalid" && !lease.rejected) {
        // A retry would be refused in the same way.
        lease.rejected = true;
        const what =
          lease.outcome?.kind === "completed"
            ? "the handler finished, but the server refused its result"
            : "the server refused the handler's outcome";
        const original = lease.outcome?.kind === "failed" ? `; the handler's error was: ${lease.outcome.message}` : "";
        this.finish(lease, failed(new Permanent(`${what}: ${error.message}${original}`)));
        continue;
      }
      if (error && lease.ran && !lease.stopped) this.#warn(`the outcome of ${lease} was refused: ${error.message}`);
      if (this.holds(lease)) drop.push(lease.given.token);
      this.#forget(lease, refused !== undefined && !error);
    }
    if (drop.length > 0) this.heartbeats.post({ drop });
  }

  /** Reports whether a lease still owns its token, which a later lease may have taken over. */
  holds(lease: Lease): boolean {
    return this.leases.get(lease.given.token) === lease;
  }

  #forget(lease: Lease, recorded: boolean): void {
    if (this.holds(lease)) this.leases.delete(lease.given.token);
    this.owner.board.remove(lease.ticket);
    this.owner.settled(lease, recorded);
  }

  /** Stops the handler of a revoked lease. If the server gave no reason, it is read from the task. */
  async revoke(lease: Lease, reason: string): Promise<void> {
    if (lease.outcome) return;
    let why = reason;
    if (reason === "unknown" && lease.ran) {
      const t = await this.client.get(lease.given.id, { omitPayload: true }).catch(() => undefined);
      const last = t?.errors.at(-1);
      if (t?.state === "cancelled") why = "cancelled";
      else if (last?.cause === "timeout" && last.attempt === lease.given.attempt) why = "timeout";
    }
    this.owner.stop(lease, lease.ran && (why === "cancelled" || why === "timeout") ? why : "lease_lost");
  }

  /** Stops all handlers. If the servers were down, they still have the session, and would repeat any task that it drops. */
  #giveUp(): void {
    for (const lease of this.leases.values()) lease.isGivenUp ||= !lease.outcome && lease.given.max_worker_deaths === 1;
    this.#loseLeases("no heartbeat succeeded within the session TTL");
  }

  #loseLeases(why: string): void {
    const held = [...this.leases.values()].filter((l) => !l.outcome);
    const running = held.filter((l) => l.ran && !l.stopped).length;
    if (running > 0) this.#warn(`${why}: ${running} running tasks have lost their leases`);
    for (const lease of held) this.owner.stop(lease, "lease_lost");
  }

  #end(why: string, error?: Error): void {
    if (!this.isOpen) return;
    this.#gone.abort();
    this.#polling.abort();
    this.#loseLeases(why);
    for (const lease of this.#outcomes.splice(0)) this.#forget(lease, false);
    for (const start of this.#starts.splice(0)) start.confirmed(); // their leases are stopped, so this only frees their slots
    this.#ended.resolve(error);
  }

  #warn(message: string): void {
    this.client.link.logger.warn(`rowlock: ${message}`);
  }
}

/** Returns the outcome `crashed` for a task whose handler was stopped for lost contact. */
function lostContact(): Settled {
  const message = "the worker lost contact with the servers, and stopped the handler";
  return { kind: "failed", error: new Stopped("lease_lost"), message, permanent: false, crashed: true, retryAfter: 0 };
}
