// Sends a session's heartbeats, from the heartbeat thread. Each lists the leases that the worker holds, with their progress.
//
// Times are in milliseconds by the wall clock, which continues while the machine is suspended, as the server's does.
import { clearTimeout, performance, setTimeout } from "../clock.js";
import { RowlockError } from "../errors.js";
import type { Link } from "../transport/link.js";
import { type LeaseBoard, STARTED } from "./lease-board.js";
import type { ApiProgress, FromThread, HeldLease, Revocation, StartData } from "./messages.js";
import { oldestSteps } from "./running-steps.js";
import { StepBoard } from "./step-board.js";

/** A lease, as the heartbeat thread tracks it. */
export interface TrackedLease extends HeldLease {
  /** The server has taken the lease back, but its handler may still be running. */
  isRevoked?: boolean;
  /** The number of the watchdog's inspections that found it started. */
  seenStarted?: number;
  /** The watchdog has logged that it is overdue. */
  isLogged?: boolean;
}

/** What the parts of the heartbeat thread share. */
export interface ThreadSession {
  readonly data: StartData;
  readonly link: Link;
  readonly board: LeaseBoard;
  /** By token. */
  readonly leases: Map<string, TrackedLease>;
  /** Aborted when the session is gone, or the thread is told to end. */
  readonly ending: AbortController;
  /** Sends a message to the main thread. */
  tell(message: FromThread): void;
}

interface ApiResponse {
  revoked: { token: string; reason: string }[];
  stopping: { token: string }[];
  cancelling?: { token: string }[];
  draining: boolean;
}

/** The time between heartbeats. */
export interface Intervals {
  /** After a failure, or if there is progress or a start to report. */
  urgent: number;
  /** While the worker holds leases. It is shorter than `idle`, because the responses report cancellations. */
  busy: number;
  idle: number;
}

/** Returns the intervals for a session's TTL. */
export function intervalsOf(ttl: number): Intervals {
  const idle = ttl / 4;
  return {
    urgent: Math.min(200, ttl / 20),
    busy: Math.min(Math.max(ttl / 12, 1_000), idle),
    idle,
  };
}

type State =
  /** No heartbeat is planned: the session has just begun, or is over. */
  { name: "idle" } | { name: "waiting"; timer: NodeJS.Timeout; due: number } | { name: "beating" };

/**
 * Decides when to send a heartbeat, and tells the main thread about each response.
 *
 * Invariant: at most one heartbeat is in flight. Whatever is added in the meantime goes into the next.
 */
export class Beats {
  #state: State = { name: "idle" };
  readonly #intervals: Intervals;
  /** When the latest heartbeat was sent. */
  #sentAt = Date.now();
  #expiresAt: number;

  /** Whether the next heartbeat is urgent. */
  #isUrgent = false;
  /** The reports that have not been sent, by token. */
  readonly #progress = new Map<string, ApiProgress>();
  /** The numbers of the `confirm` messages that the next heartbeat answers. */
  readonly #confirmations: number[] = [];

  readonly #steps: StepBoard;
  /** How far the main thread's `performance.now` is ahead of this thread's. */
  readonly #clockOffset: number;

  constructor(private readonly session: ThreadSession) {
    const { ttl, since, steps, timeOrigin } = session.data;
    this.#intervals = intervalsOf(ttl);
    this.#expiresAt = since + ttl;
    this.#steps = new StepBoard(steps);
    this.#clockOffset = Date.now() - timeOrigin - performance.now();
  }

  /** When the server ends the session, unless a heartbeat succeeds first. */
  get expiresAt(): number {
    return this.#expiresAt;
  }

  /** Plans the next heartbeat, unless one is already due as early. */
  schedule(): void {
    const state = this.#state;
    if (state.name === "beating" || this.session.ending.signal.aborted) return;

    const interval = this.#interval();
    const due = this.#sentAt + interval;
    if (state.name === "waiting" && state.due <= due) return;

    this.stop();
    const delay = Math.min(Math.max(due - Date.now(), 0), interval); // the wall clock can jump
    this.#state = { name: "waiting", due, timer: setTimeout(() => void this.#beat(), delay) };
  }

  /** Makes the next heartbeat urgent. */
  hurry(): void {
    this.#isUrgent = true;
    this.schedule();
  }

  /** Cancels the planned heartbeat. */
  stop(): void {
    if (this.#state.name !== "waiting") return;
    clearTimeout(this.#state.timer);
    this.#state = { name: "idle" };
  }

  addProgress(progress: ApiProgress): void {
    this.#progress.set(progress.token, progress);
    this.hurry();
  }

  dropProgress(token: string): void {
    this.#progress.delete(token);
  }

  /** Sends a heartbeat as soon as possible, and then the message `confirmed` with this number. */
  confirm(number: number): void {
    this.#confirmations.push(number);
    void this.#beat();
  }

  #interval(): number {
    const { urgent, busy, idle } = this.#intervals;
    if (this.#isUrgent) return urgent;
    return this.session.leases.size > 0 ? busy : idle;
  }

  async #beat(): Promise<void> {
    if (this.#state.name === "beating") return;
    this.stop();
    this.#state = { name: "beating" };
    this.#isUrgent = false;
    this.#sentAt = Date.now();

    const confirmations = this.#confirmations.splice(0);
    const gone = await this.#send();
    for (const number of confirmations) this.session.tell({ type: "confirmed", number, gone });

    this.#state = { name: "idle" };
    if (this.#confirmations.length > 0) {
      void this.#beat();
    } else {
      this.schedule();
    }
  }

  /** Sends one heartbeat, and returns the tokens that the server has revoked. It returns undefined if the request failed. */
  async #send(): Promise<string[] | undefined> {
    const { link, data, leases, ending, tell } = this.session;
    const listed = new Map(leases); // by the time of the response, a later lease may have a token
    const body = this.#takeBody();
    try {
      const path = `/sessions/${data.session}:heartbeat`;
      const response = await link.call<ApiResponse>({ method: "POST", path, body, once: true });
      this.#expiresAt = this.#sentAt + data.ttl;
      this.#report(response, listed);
      return tokensOf(response.revoked);
    } catch (error) {
      if (RowlockError.is(error) && error.reason === "unknown_session") {
        tell({ type: "ended" });
        ending.abort();
      }
      this.#isUrgent = true;
      return undefined;
    }
  }

  /** Returns the body of a heartbeat, and forgets the progress in it. */
  #takeBody(): object {
    const { leases, board } = this.session;
    const held = [...leases.values()].filter((lease) => !lease.isRevoked);
    const progress = [...this.#progress.values()];
    this.#progress.clear();
    return {
      held: held.map(({ taskId, token, ticket }) => ({ task_id: taskId, token, started: board.is(ticket, STARTED) })),
      progress,
      running_steps: oldestSteps(this.#steps, held, performance.now() + this.#clockOffset),
    };
  }

  /** Passes the news in a response to the main thread. */
  #report(response: ApiResponse, listed: Map<string, TrackedLease>): void {
    const revocations: Revocation[] = [];
    for (const { token, reason } of response.revoked) {
      const lease = listed.get(token);
      if (!lease) continue;
      lease.isRevoked = true;
      revocations.push({ token, reason, ticket: lease.ticket });
    }

    const { tell } = this.session;
    if (revocations.length > 0) tell({ type: "revoked", revocations });
    if (response.stopping.length > 0) tell({ type: "stopping", tokens: tokensOf(response.stopping) });
    if (response.cancelling?.length) tell({ type: "cancelling", tokens: tokensOf(response.cancelling) });
    if (response.draining) tell({ type: "draining" });
  }
}

function tokensOf(leases: { token: string }[]): string[] {
  return leases.map(({ token }) => token);
}
