// Watches a worker from its heartbeat thread. It runs independently of the heartbeats, which may be waiting for a server.
import { writeSync } from "node:fs";
import { clearInterval, setInterval } from "../clock.js";
import { type Beats, intervalsOf, type ThreadSession, type TrackedLease } from "./beats.js";
import { type ApiOutcome, Exchange } from "./exchange.js";
import { RETURNED, STARTED } from "./lease-board.js";

/** The main thread counts as blocked after this many milliseconds without a pulse. */
const BLOCKED = 1_000;
/** A start is reported at once if this many inspections find the task running. Quicker tasks need no heartbeat. */
const INSPECTIONS_OF_A_START = 2;
/** The servers' limit for one request. */
const MAX_OUTCOMES = 1_000;

/** Notices an expired session, a task that has started, and a blocked main thread. */
export class Watchdog {
  readonly #exchange: Exchange;
  /** The time between inspections, in milliseconds. */
  readonly #interval: number;
  #timer: NodeJS.Timeout | undefined;

  /** The expiry of the session that the main thread has been told of. */
  #reportedExpiry: number | undefined;
  /** The number of the main thread's pulses at the last inspection. */
  #pulses: number;
  /** It is counted in inspections rather than read from a clock, so that a suspended process does not look like a blocked thread. */
  #blockedFor = 0;

  constructor(
    private readonly session: ThreadSession,
    private readonly beats: Beats,
  ) {
    this.#exchange = new Exchange(session.link, session.data.session, session.ending.signal);
    this.#interval = intervalsOf(session.data.ttl).urgent;
    this.#pulses = session.board.pulses;
  }

  start(): void {
    this.#timer = setInterval(() => this.#inspect(), this.#interval);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #inspect(): void {
    const { leases, board } = this.session;
    const running = [...leases.values()].filter((lease) => board.is(lease.ticket, STARTED));
    this.#reportExpiry();
    this.#reportStarts(running);

    const { pulses } = board;
    this.#blockedFor = pulses === this.#pulses ? this.#blockedFor + this.#interval : 0;
    this.#pulses = pulses;
    if (this.#blockedFor < BLOCKED) return;

    this.#returnWaitingLeases();
    this.#logOverdue(running);
    this.#killIfHopeless(running);
  }

  #reportExpiry(): void {
    const { expiresAt } = this.beats;
    if (Date.now() < expiresAt || expiresAt === this.#reportedExpiry) return;

    this.#reportedExpiry = expiresAt;
    this.session.tell({ type: "expired" });
  }

  /** A worker's death counts against a task only once the server knows that it has started. */
  #reportStarts(running: TrackedLease[]): void {
    for (const lease of running) {
      lease.seenStarted = (lease.seenStarted ?? 0) + 1;
      if (lease.seenStarted === INSPECTIONS_OF_A_START) this.beats.hurry();
    }
  }

  /** Releases prefetched tasks, whose timeouts are already running, so that other workers can run them. */
  #returnWaitingLeases(): void {
    const { leases, board, tell } = this.session;
    const returned = [...leases.values()].filter((lease) => board.claim(lease.ticket, RETURNED));
    if (returned.length === 0) return;

    for (const lease of returned) lease.isRevoked = true;
    tell({
      type: "revoked",
      revocations: returned.map(({ token, ticket }) => ({ token, reason: "returned", ticket })),
    });
    for (let i = 0; i < returned.length; i += MAX_OUTCOMES) {
      const outcomes = returned.slice(i, i + MAX_OUTCOMES).map(released);
      this.#exchange.send({ outcomes }).catch(() => {}); // the server also releases leases that heartbeats omit
    }
  }

  #logOverdue(running: TrackedLease[]): void {
    for (const lease of running) {
      if (lease.isLogged || Date.now() <= lease.deadline + BLOCKED) continue;
      lease.isLogged = true;
      const advice = "use sandboxed() for handlers that must be killable";
      log(`task ${lease.taskId} has timed out, but the event loop is blocked; ${advice}`);
    }
  }

  /** Kills the process if all its handlers have long timed out. */
  #killIfHopeless(running: TrackedLease[]): void {
    const { blockLimit } = this.session.data;
    if (running.length === 0 || this.#blockedFor < blockLimit) return;
    if (running.some((lease) => Date.now() < lease.deadline + blockLimit)) return;

    log(`killing the process: the event loop is still blocked ${blockLimit / 1000} s after the timeout`);
    process.kill(process.pid, "SIGKILL");
  }
}

function released({ taskId, token, canUndo }: TrackedLease): ApiOutcome {
  return { task_id: taskId, token, released: true, unstarted: canUndo || undefined };
}

/** Writes to standard error. The application's logger cannot run on this thread. */
function log(message: string): void {
  try {
    writeSync(2, `rowlock: ${message}\n`);
  } catch {} // it is closed or full
}
