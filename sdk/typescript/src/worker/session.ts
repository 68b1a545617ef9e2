// A worker's registration with the cluster, and the leases that it holds under it.
//
// `Requests` decides when to exchange starts and outcomes for new tasks, and this file handles each response. A thread keeps the session
// alive, and reports what the server says in response to its heartbeats; see heartbeats.ts.
import { randomUUID } from "node:crypto";
import { url as inspectorUrl } from "node:inspector";
import { performance, wallClock } from "../clock.js";
import { messageOf, RowlockError } from "../errors.js";
import { noteCancelling } from "../steps/store.js";
import type { Settings } from "./config.js";
import { Permanent, type StopCause, Stopped } from "./errors.js";
import { Exchange, type ExchangeRequest, type ExchangeResponse } from "./exchange.js";
import type { HeartbeatListener, SessionHeartbeats } from "./heartbeats.js";
import { Lease, type LeaseSession } from "./lease.js";
import { FINISHED, type LeaseBoard } from "./lease-board.js";
import type { LeasedTask } from "./leased-task.js";
import type { HeldLease, Revocation } from "./messages.js";
import { type Failure, failureOf, type Outcome } from "./outcome.js";
import { Requests } from "./requests.js";
import { StepBoard } from "./step-board.js";
import type { WorkerClient } from "./worker-client.js";

/** The worker, as its session sees it. */
export interface SessionOwner {
  readonly client: WorkerClient;
  readonly settings: Settings;
  readonly board: LeaseBoard;
  /** How many more tasks it wants, from a long poll or from another request. */
  room(session: LeaseSession, isPoll: boolean): number;
  /** Reports whether the event loop has been blocked for seconds since a time of `performance.now`. */
  stalledSince(time: number): boolean;
  accept(leases: Lease[]): void;
  /** A lease is gone, or its handler must stop for another reason. */
  stop(lease: Lease, why: StopCause): void;
  /** The server has recorded the lease's outcome, or it never will. */
  settled(lease: Lease, isRecorded: boolean): void;
  drain(): void;
  heartbeatsCrashed(error: Error): void;
}

/** For how many milliseconds a worker tries to close its session. After that, the session expires. */
const CLOSE_TIMEOUT = 2_000;

const EXPIRED = "the session has expired or was evicted";

/**
 * A session is open until the server no longer knows it, its heartbeats crash, or the worker closes it.
 *
 * Invariants:
 * - The owner's `settled` is called once for each lease, after `finish`.
 * - While the session is open, its heartbeats list the leases in `leases`.
 */
export class Session implements LeaseSession {
  /** The leases that are not settled, by token. */
  readonly leases = new Map<string, Lease>();
  /** The running steps of the leases, shared with the heartbeat thread. */
  readonly steps = new StepBoard();
  /** Set by `open`. */
  heartbeats!: SessionHeartbeats;

  readonly #exchange: Exchange;
  readonly #requests: Requests;
  /** Aborted when the session is no longer open. */
  readonly #gone = new AbortController();
  readonly #ended = Promise.withResolvers<Error | undefined>();

  private constructor(
    readonly id: string,
    private readonly owner: SessionOwner,
  ) {
    this.#exchange = new Exchange(owner.client.link, id, this.#gone.signal);
    this.#requests = new Requests({
      room: (isPoll) => owner.room(this, isPoll),
      exchange: (request, finished) => this.#send(request, finished),
      accept: (leases) => owner.accept(leases),
    });
  }

  /** Registers a worker, and waits for the cluster until the signal is aborted. */
  static async open(owner: SessionOwner, signal: AbortSignal): Promise<Session> {
    const { client, settings, board } = owner;
    const since = wallClock();
    const { session_id, ttl_seconds } = await client.link.call<{ session_id: string; ttl_seconds: number }>({
      method: "POST",
      path: "/sessions",
      body: { worker: settings.info, request_id: randomUUID() },
      once: true,
      retryFor: Number.POSITIVE_INFINITY,
      signal,
    });

    const session = new Session(session_id, owner);
    const data = {
      connection: client.link.connection,
      session: session_id,
      ttl: ttl_seconds * 1000,
      since,
      board: board.memory,
      steps: session.steps.memory,
      // A breakpoint looks like a blocked event loop.
      blockLimit: inspectorUrl() ? Number.POSITIVE_INFINITY : settings.blockLimit,
    };
    session.heartbeats = await client.startHeartbeats(data, session.#heartbeatListener());
    return session;
  }

  get isOpen(): boolean {
    return !this.#gone.signal.aborted;
  }

  /** Resolves when the session is gone, with the error if the worker cannot continue with a new one. */
  get ended(): Promise<Error | undefined> {
    return this.#ended.promise;
  }

  /** Reports whether a lease still owns its token, which a later lease may have taken over. */
  holds(lease: Lease): boolean {
    return this.leases.get(lease.given.token) === lease;
  }

  /** Tells the server that a task is about to start, so that a crash counts against it, and then calls back. */
  confirmStart(lease: Lease, confirmed: () => void): void {
    this.#requests.addStart(lease, confirmed);
    this.flushSoon();
  }

  /** Sends a lease's outcome until the server acknowledges or refuses it. */
  finish(lease: Lease, outcome: Outcome): void {
    const isGivenUp = lease.isGivenUp && this.isOpen && this.holds(lease);
    const isDeath = isGivenUp && lease.ran && outcome.kind !== "completed";
    lease.outcome = isDeath ? lostContact() : outcome;
    this.owner.board.set(lease.ticket, FINISHED);

    const isTakenBack = outcome.kind === "released" && lease.stopped === "lease_lost" && !isGivenUp;
    if (this.isOpen && !isTakenBack) {
      this.#requests.addOutcome(lease);
    } else {
      this.#settle([lease]);
    }
    this.flushSoon();
  }

  /** Stops the handler of a revoked lease. If the server gave no reason, it is read from the task. */
  async revoke(lease: Lease, reason: string): Promise<void> {
    if (lease.outcome) return;

    const why = reason === "unknown" && lease.ran ? await this.#readReason(lease) : reason;
    const concernsHandler = lease.ran && (why === "cancelled" || why === "timeout");
    this.owner.stop(lease, concernsHandler ? why : "lease_lost");
  }

  /** Sends whatever is due after the current turn of the event loop. */
  flushSoon(): void {
    this.#requests.flushSoon();
  }

  /** Ends the long poll, and makes no other. */
  stopPolling(): void {
    this.#requests.stopPolling();
  }

  /** Ends the session. The server releases the remaining leases without counting an attempt. */
  async close(): Promise<void> {
    if (this.#mayClose) {
      const call = { method: "DELETE", path: `/sessions/${this.id}`, once: true, retryFor: CLOSE_TIMEOUT } as const;
      await this.owner.client.link.call(call).catch(() => {});
    }
    this.#end("the worker has stopped");
    await this.heartbeats.stop();
  }

  /** Like `close`, for a process that is exiting. It blocks until the server has responded. */
  closeNow(): void {
    if (this.#mayClose) this.heartbeats.closeSession();
  }

  /** Closing the session must not release a task that has had its one worker death. The session expires instead. */
  get #mayClose(): boolean {
    const hasUnreportedDeath = this.leases.values().some((lease) => lease.isGivenUp && lease.ran);
    return this.isOpen && !hasUnreportedDeath;
  }

  /** Implements `RequestOwner.exchange`. */
  async #send(request: ExchangeRequest, finished: Lease[]): Promise<Lease[]> {
    const sentAt = performance.now();
    let response: ExchangeResponse;
    try {
      response = await this.#exchange.send(request);
    } catch (error) {
      if (RowlockError.is(error) && error.reason === "unknown_session") this.#end(EXPIRED);
      if (!request.poll?.aborted) this.#end(messageOf(error), error as Error);
      this.#settle(finished);
      return [];
    }

    // The new leases come first, because a stopping worker closes the session as soon as it holds none.
    const leases = this.isOpen ? this.#hold(response.tasks) : [];
    this.#acknowledge(finished, response.refused);

    // A lease can end before its start is stored. Its task is then requeued, so the handler must not be called.
    const refusedStarts = request.started?.filter((token) => response.refused.has(token)) ?? [];
    for (const lease of this.#leasesOf(refusedStarts)) this.owner.stop(lease, "lease_lost");

    if (response.drain) this.owner.drain();
    if (leases.length > 0 && this.owner.stalledSince(sentAt)) await this.#verify(leases);
    return leases;
  }

  /** Takes over the tasks of a response, and has the heartbeats list them. */
  #hold(tasks: LeasedTask[]): Lease[] {
    if (tasks.length === 0) return [];

    const leases = tasks.map((given) => this.#add(given));
    const now = wallClock();
    this.heartbeats.post({ type: "hold", leases: leases.map((lease) => heldLease(lease, now)) });
    return leases;
  }

  #add(given: LeasedTask): Lease {
    const lease = new Lease(given, this, this.owner.board.add());

    // A cluster that starts from copied directories issues tokens again. The new lease is released, and returns with another token.
    const earlier = this.leases.get(given.token);
    if (earlier) {
      this.owner.stop(earlier, "lease_lost");
      lease.isReissued = true;
      lease.stop("superseded");
    }
    this.leases.set(given.token, lease);
    return lease;
  }

  /** Stops the new leases that are gone. No heartbeat listed them while the event loop was blocked, so another worker may have them. */
  async #verify(leases: Lease[]): Promise<void> {
    const gone = await this.heartbeats.confirm();
    for (const lease of leases) {
      const isHeld = gone !== undefined && !gone.includes(lease.given.token);
      if (!isHeld) lease.stop("lease_lost");
    }
  }

  /** Handles the server's response to outcomes. */
  #acknowledge(finished: Lease[], refused: Map<string, RowlockError>): void {
    const settled: Lease[] = [];
    for (const lease of finished) {
      const error = refused.get(lease.given.token);
      if (error?.code === "invalid" && !lease.wasRejected) {
        lease.wasRejected = true;
        this.finish(lease, rejected(lease.outcome, error));
        continue;
      }
      if (error && lease.ran && !lease.stopped) this.#warn(`the outcome of ${lease} was refused: ${error.message}`);
      settled.push(lease);
    }
    this.#settle(settled, refused);
  }

  /** Forgets finished leases, and stops listing them in heartbeats. `refused` is undefined if the server has not responded to them. */
  #settle(leases: Lease[], refused?: Map<string, RowlockError>): void {
    const tokens: string[] = [];
    for (const lease of leases) {
      const { token } = lease.given;
      if (this.holds(lease)) tokens.push(token);
      this.#forget(lease, refused !== undefined && !refused.has(token));
    }
    if (tokens.length > 0) this.heartbeats.post({ type: "drop", tokens });
  }

  #forget(lease: Lease, isRecorded: boolean): void {
    if (this.holds(lease)) this.leases.delete(lease.given.token);
    this.owner.board.remove(lease.ticket);
    this.owner.settled(lease, isRecorded);
  }

  #heartbeatListener(): HeartbeatListener {
    return {
      revoked: (revocations) => {
        for (const revocation of revocations) this.#revoked(revocation);
      },
      stopping: (tokens) => {
        for (const lease of this.#leasesOf(tokens)) this.owner.stop(lease, "superseded");
      },
      cancelling: (tokens) => {
        for (const lease of this.#leasesOf(tokens)) noteCancelling(lease.given);
      },
      draining: () => this.owner.drain(),
      ended: () => this.#end(EXPIRED),
      expired: () => this.#giveUp(),
      broken: (error) => {
        this.owner.heartbeatsCrashed(error);
        this.#end("the session has no heartbeats");
      },
    };
  }

  #leasesOf(tokens: string[]): Lease[] {
    return tokens.flatMap((token) => this.leases.get(token) ?? []);
  }

  #revoked({ token, reason, ticket }: Revocation): void {
    const lease = this.leases.get(token);
    const isForEarlierLease = ticket !== undefined && ticket !== lease?.ticket;
    if (lease && !isForEarlierLease) void this.revoke(lease, reason);
  }

  /** Finds out from its task why a lease was revoked. */
  async #readReason({ given }: Lease): Promise<StopCause> {
    const task = await this.owner.client.get(given.id, { omitPayload: true }).catch(() => undefined);
    if (task?.state === "cancelled") return "cancelled";

    const last = task?.errors.at(-1);
    const hasTimedOut = last?.cause === "timeout" && last.attempt === given.attempt;
    return hasTimedOut ? "timeout" : "lease_lost";
  }

  /** Stops all handlers. If the servers were down, they still have the session, and would repeat any task that it drops. */
  #giveUp(): void {
    for (const lease of this.leases.values()) {
      if (!lease.outcome && lease.given.max_worker_deaths === 1) lease.isGivenUp = true;
    }
    this.#loseLeases("no heartbeat succeeded within the session TTL");
  }

  #loseLeases(why: string): void {
    const unfinished = [...this.leases.values()].filter((lease) => !lease.outcome);
    const running = unfinished.filter((lease) => lease.ran && !lease.stopped);
    if (running.length > 0) this.#warn(`${why}: ${running.length} running tasks have lost their leases`);
    for (const lease of unfinished) this.owner.stop(lease, "lease_lost");
  }

  /** Ends the session here. Only the first call counts. With an error, the worker does not open another. */
  #end(why: string, error?: Error): void {
    if (!this.isOpen) return;
    this.#gone.abort();
    this.#requests.close();
    this.#loseLeases(why);

    const { finished, starts } = this.#requests.takeUnsent();
    for (const lease of finished) this.#forget(lease, false);
    for (const start of starts) start.confirmed(); // their leases are stopped, so this only frees their slots
    this.#ended.resolve(error);
  }

  #warn(message: string): void {
    this.owner.client.link.logger.warn(`rowlock: ${message}`);
  }
}

/** Describes a lease that arrives now, by the wall clock, to the heartbeat thread. */
function heldLease({ given, ticket, timeout, canUndo }: Lease, now: number): HeldLease {
  const deadline = now + (timeout || Number.POSITIVE_INFINITY);
  return { taskId: given.id, token: given.token, ticket, deadline, canUndo };
}

/** Returns the failure that replaces an outcome which the server has refused as invalid. A retry would be refused in the same way. */
function rejected(outcome: Outcome | undefined, refusal: RowlockError): Failure {
  const problem =
    outcome?.kind === "completed"
      ? "the handler finished, but the server refused its result"
      : "the server refused the handler's outcome";
  const original = outcome?.kind === "failed" ? `; the handler's error was: ${outcome.message}` : "";
  return failureOf(new Permanent(`${problem}: ${refusal.message}${original}`));
}

/** Returns the outcome `crashed` for a task whose handler was stopped for lost contact. */
function lostContact(): Failure {
  const message = "the worker lost contact with the servers, and stopped the handler";
  return { ...failureOf(new Stopped("lease_lost")), message, crashed: true };
}
