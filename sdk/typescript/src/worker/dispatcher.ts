import { clearTimeout, LONGEST_TIMER, performance, setImmediate, setTimeout } from "../clock.js";
import type { Settings } from "./config.js";
import { type StopCause, Stopped } from "./errors.js";
import type { Lease, LeaseSession } from "./lease.js";
import { type LeaseBoard, STARTED } from "./lease-board.js";
import { afterTimeout, type Failure, failureOf, type Outcome, RELEASED } from "./outcome.js";
import { Pace } from "./pace.js";

// This file decides when a worker's leased tasks start and stop. A `Session` asks `room` how many tasks to
// lease, and the leases arrive in `accept`. The dispatcher has its owner run each handler, and passes the
// outcome to `Session.finish`, which sends it to the servers.
//
// A lease is the right to run one attempt of a task. It is identified by a token, and `lease.given` is the
// task as the server sent it. Until its handler returns, a lease is in one of these states:
//
// - Queued: it waits for one of the `concurrency` slots. The worker can prefetch more tasks than it has
//   slots. `Pace` decides how many, and how long each may wait (its patience). A timed review finds those
//   that have waited too long.
// - Parked: an earlier attempt of its task is still running in this process.
// - Running: it occupies a slot.
// - Stuck: its handler has ignored its timeout. A promise cannot be killed, so the attempt is abandoned: it
//   fails and gives up its slot while the handler continues.
//
// A task that will not start here is released, which requeues it without using up an attempt.

/** The worker, as its dispatcher sees it. */
export interface DispatcherOwner {
  /** Runs an attempt. It never rejects. */
  execute(lease: Lease): Promise<Outcome>;
  /** A slot has become free. */
  freed(): void;
  /** A handler has become stuck. */
  stuck(lease: Lease): void;
  /** A stuck handler has returned. */
  unstuck(lease: Lease): void;
  warn(message: string): void;
}

// Times are in milliseconds.

/**
 * A handler that is still running this long after its timeout and its cleanup time is stuck. Until
 * then it keeps its slot, so one that reacts to its signal does not exceed the concurrency.
 */
const STUCK_AFTER = 1_000;

/**
 * The least time between two reviews of the prefetched tasks. A task's patience can approach 0
 * without running out, and each review scans the whole queue.
 */
const MIN_REVIEW = 2;

/**
 * Handlers that never wait for I/O yield to the event loop this often, so that requests overlap
 * with them. That is ten times in the 20 ms of work that `Pace` prefetches.
 */
const TIME_SLICE = 2;

/**
 * A finished task frees its slot, but keeps its lease until its outcome is recorded. A session may
 * hold its capacity this many times: once to work on, and once for each of its two requests in flight.
 */
const HELD_PER_CAPACITY = 3;

/** Stays below the 4,096 leases that the server allows a session. */
const MAX_HELD = 4_000;

/**
 * Decides when leased tasks start, and enforces concurrency and timeouts.
 *
 * Invariants:
 * - A lease is in at most one of `#queue`, `#parked`, `running` and `stuck`.
 * - `running` has at most `concurrency` leases.
 * - A task is in `#active` from its start until its handler returns, even if it is abandoned.
 *   Later attempts are parked meanwhile, so two attempts of a task never run here at once.
 * - Once `#closed` is set, `#queue` stays empty.
 */
export class Dispatcher {
  /** Leases that occupy a slot, with their timeout timers. */
  readonly running = new Map<Lease, NodeJS.Timeout | undefined>();
  /** Leases whose handlers ignore their timeout. They have given up their slots. */
  readonly stuck = new Set<Lease>();
  /** How many more tasks the worker may start. */
  remaining: number;

  readonly #pace: Pace;
  /** The tokens of running and stuck tasks, by task ID. */
  readonly #active = new Map<string, string>();
  /** Leases that wait for an earlier attempt of the same task to return, by task ID. */
  readonly #parked = new Map<string, Lease>();
  /** Prefetched leases, oldest first. Those with an outcome are skipped. */
  #queue: Lease[] = [];

  /** When a prefetched task may be overdue. */
  #reviewAt = Number.POSITIVE_INFINITY;
  #reviewTimer: NodeJS.Timeout | undefined;
  /** When this turn of the event loop first dispatched tasks. */
  #sliceStart: number | undefined;
  #closed = false;

  constructor(
    private readonly settings: Settings,
    /** The states of the leases, shared with the thread that sends heartbeats. */
    private readonly board: LeaseBoard,
    private readonly owner: DispatcherOwner,
  ) {
    this.#pace = new Pace(settings.concurrency, settings.prefetch);
    this.remaining = settings.maxTasks;
  }

  /** Whether any handler has yet to return, including abandoned ones. */
  get hasHandlers(): boolean {
    return this.#active.size > 0;
  }

  /**
   * Returns how many more tasks to lease, which is 0 or less if there is no room. `isPoll` says that the
   * request is a long poll, which waits at the server until a task is pending.
   */
  room(session: LeaseSession, isPoll: boolean): number {
    if (this.#closed) return 0;

    const { concurrency } = this.settings;
    const capacity = concurrency + this.#pace.prefetch;

    // The automatic prefetch can drop to 0 while a long poll waits. The poll would still ask for the old
    // number, and lease the very tasks that were just released. So it asks only for the free slots.
    const isAutomatic = this.settings.prefetch === undefined;
    const wanted = isPoll && isAutomatic ? concurrency : capacity;
    const maxQueued = Math.min(wanted - this.running.size, this.remaining);
    const roomInQueue = maxQueued - this.#queue.length;

    const maxHeld = Math.min(HELD_PER_CAPACITY * capacity + this.#parked.size, MAX_HELD);
    const roomInSession = maxHeld - session.leases.size;
    return Math.min(roomInQueue, roomInSession);
  }

  /** Queues new leases, and starts those that get a slot. */
  accept(leases: Lease[]): void {
    const now = performance.now();
    for (const lease of leases) {
      if (lease.outcome) continue;
      lease.handlerTime = this.#pace.handlerTime(now);

      // If the cluster has issued this token again while an earlier attempt still runs under it, the server
      // would accept that attempt's writes. Releasing the new lease invalidates the token.
      const isTokenInUse = this.#active.get(lease.given.id) === lease.given.token;
      if (isTokenInUse) lease.isReissued = true;

      if (this.#closed || lease.stopped || lease.isReissued) {
        lease.session.finish(lease, RELEASED);
      } else {
        this.#enqueue(lease, now);
      }
    }
    this.#dispatch();
  }

  /** Tells a lease's handler to stop. A lease that is still waiting is released. */
  stop(lease: Lease, why: StopCause): void {
    lease.stop(why);
    const isWaiting = !lease.outcome && !this.running.has(lease);
    if (!isWaiting) return;

    const isParked = this.#parked.get(lease.given.id) === lease;
    if (isParked) this.#parked.delete(lease.given.id);
    lease.session.finish(lease, RELEASED);
  }

  /** Starts no more tasks, and releases the waiting ones. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#reviewTimer);

    const queued = this.#queue.splice(0);
    for (const lease of [...queued, ...this.#parked.values()]) {
      this.stop(lease, "shutdown");
    }
  }

  /** Frees a lease's slot and reports an outcome, whether or not its handler has returned. */
  abandon(lease: Lease, outcome: Outcome): void {
    clearTimeout(this.running.get(lease));
    const hadSlot = this.running.delete(lease);
    if (hadSlot) this.#pace.finish(lease, performance.now());

    lease.session.finish(lease, outcome);
    this.owner.freed();
  }

  /** Fills the free slots from the queue, unless the time slice is used up. */
  #dispatch(): void {
    if (this.#queue.length === 0) return;

    const now = performance.now();
    if (this.#sliceStart === undefined) {
      this.#beginSlice(now);
    } else if (now - this.#sliceStart > TIME_SLICE) {
      return;
    }

    while (this.#mayStart && this.#queue.length > 0) {
      const lease = this.#queue.shift() as Lease;
      this.#tryStart(lease, now);
    }
  }

  /** Begins a time slice. Dispatching resumes with a new one after the event loop has handled I/O. */
  #beginSlice(now: number): void {
    this.#sliceStart = now;
    setImmediate(() => {
      this.#sliceStart = undefined;
      this.#dispatch();
    });
  }

  /** Starts, parks or drops a lease that has left the queue. */
  #tryStart(lease: Lease, now: number): void {
    if (lease.outcome) {
      lease.session.flushSoon(); // the queue has room for another
      return;
    }
    if (this.#active.has(lease.given.id)) {
      this.#park(lease);
      return;
    }

    // The heartbeat thread may have given up the lease in the meantime.
    const isClaimed = this.board.claim(lease.ticket, STARTED);
    if (isClaimed) {
      this.#start(lease, now);
    } else {
      this.stop(lease, "lease_lost");
    }
  }

  /** Whether `concurrency` and `maxTasks` allow another start. */
  get #mayStart(): boolean {
    return this.running.size < this.settings.concurrency && this.remaining > 0;
  }

  /** Whether one more task could start beside the running and queued ones. */
  get #hasFreeSlot(): boolean {
    return this.running.size + this.#queue.length < this.settings.concurrency;
  }

  /** Makes a lease wait for a slot, and schedules its review if none is free. */
  #enqueue(lease: Lease, now: number): void {
    const wait = Math.max(this.#pace.patience(lease, now), MIN_REVIEW);
    const isDueFirst = now + wait < this.#reviewAt;
    if (isDueFirst && !this.#hasFreeSlot) {
      this.#reviewAt = now + wait;
      clearTimeout(this.#reviewTimer);
      this.#reviewTimer = setTimeout(() => this.#returnOverdue(), Math.ceil(wait));
    }
    this.#queue.push(lease);
  }

  /**
   * Releases the prefetched tasks that have waited too long, so that other workers can run them. The tasks
   * behind a released one would overtake it, so they are released too, provided that the servers can
   * restore their places in the queue (`Lease.canUndo`).
   */
  #returnOverdue(): void {
    const now = performance.now();
    this.#reviewAt = Number.POSITIVE_INFINITY;

    const queued = this.#queue.splice(0);
    let returned = false;
    for (const lease of queued) {
      if (lease.outcome) continue;
      const isOverdue = !this.#hasFreeSlot && this.#pace.patience(lease, now) <= 0;
      const wouldOvertake = returned && lease.canUndo;
      if (isOverdue || wouldOvertake) {
        returned = true;
        this.#pace.reset();
        lease.session.finish(lease, RELEASED);
      } else {
        this.#enqueue(lease, now);
      }
    }
  }

  /** Holds a lease without running it, which also keeps other workers from running the task. Its timeout still applies. */
  #park(lease: Lease): void {
    const previous = this.#parked.get(lease.given.id);
    if (previous) this.stop(previous, "lease_lost");

    this.#parked.set(lease.given.id, lease);
    this.owner.warn(`${lease} is not started, because an earlier attempt is still running in this process`);
    lease.session.flushSoon();
  }

  /** Gives a lease a slot. Its handler runs at once, or when the server has confirmed the start. */
  #start(lease: Lease, now: number): void {
    const { given, session } = lease;
    const timer = this.#startTimer(lease, now);
    this.running.set(lease, timer);
    this.#active.set(given.id, given.token);
    this.remaining--;

    // If this process crashes, the server counts a worker death only against the tasks that it knows have
    // started. A handler therefore normally waits until the server has confirmed its start.
    //
    // Kinds whose last task was quick skip that round trip on a first delivery. If such a task crashes the
    // process, it comes back marked as redelivered, and its start is confirmed then. A task that allows
    // only one worker death must not run again, so it never skips the confirmation.
    const mayRepeat = !given.redelivered && given.max_worker_deaths !== 1;
    const skipsConfirmation = mayRepeat && this.#pace.isQuick(given.kind);
    if (skipsConfirmation) {
      this.#run(lease, false);
    } else {
      session.confirmStart(lease, () => this.#run(lease, true));
    }
  }

  /** Schedules a lease's timeout, which runs from its arrival. */
  #startTimer(lease: Lease, now: number): NodeJS.Timeout | undefined {
    const { receivedAt, timeout } = lease;
    const left = Math.max(receivedAt + timeout - now, 0);
    const needsTimer = timeout > 0 && left < LONGEST_TIMER;
    if (!needsTimer) return undefined;
    return setTimeout(() => this.#timeOut(lease), left);
  }

  /**
   * Calls the handler, unless the lease was stopped while it waited for the confirmation. `confirmed` says
   * whether the start was reported to the server first; see `#start`.
   */
  #run(lease: Lease, confirmed: boolean): void {
    if (lease.stopped === "timeout") {
      this.#returned(lease, timedOut(lease, "the handler had not started"));
      return;
    }
    if (lease.stopped) {
      this.#returned(lease, RELEASED);
      return;
    }

    this.#pace.start(lease, performance.now());
    const attempt = this.owner.execute(lease);
    void attempt.then((outcome) => this.#returned(lease, outcome, confirmed));
  }

  /**
   * Handles the end of a handler, and starts the next tasks. An abandoned lease already has an outcome, so
   * `outcome` is dropped in that case. `confirmed` is as in `#run`.
   */
  #returned(lease: Lease, outcome: Outcome, confirmed = false): void {
    // The handler may have blocked the event loop, and kept the review timer from firing.
    if (performance.now() >= this.#reviewAt) this.#returnOverdue();

    this.#active.delete(lease.given.id);
    if (this.running.has(lease)) {
      this.abandon(lease, outcome);
    } else if (this.stuck.has(lease)) {
      this.stuck.delete(lease);
      this.owner.unstuck(lease);
    }
    if (lease.keyHold) this.#releaseKey(lease.given);

    // Part of the parked attempt's timeout is used up, so it is released and leased again.
    const parked = this.#parked.get(lease.given.id);
    if (parked) this.stop(parked, "superseded");

    // The next handler might crash the process, which would lose this outcome and count against this task.
    // So yield to let the outcome be sent first, unless the task was quick and its start unconfirmed.
    const sendFirst = confirmed || !this.#pace.isQuick(lease.given.kind);
    if (sendFirst && this.#queue.length > 0) {
      setImmediate(() => this.#dispatch());
    } else {
      this.#dispatch();
    }
  }

  /**
   * Releases the prefetched tasks of a queue and fair key, which a handler has just put on hold. A hold
   * pauses the tasks with that key, but the servers do not revoke the leases that they have already
   * granted.
   */
  #releaseKey({ queue, fair_key = "" }: Lease["given"]): void {
    const queued = this.#queue.splice(0);
    for (const lease of queued) {
      const key = lease.given.fair_key ?? "";
      const isHeld = lease.given.queue === queue && key === fair_key;
      if (!isHeld) {
        this.#queue.push(lease);
      } else if (!lease.outcome) {
        lease.session.finish(lease, RELEASED);
      }
    }
  }

  /** Tells a handler that its time is up, and limits how long it keeps its slot. */
  #timeOut(lease: Lease): void {
    const timer = setTimeout(() => this.#giveUp(lease), lease.cleanupTime + STUCK_AFTER);
    this.running.set(lease, timer);
    lease.stop("timeout");
  }

  /** Fails the attempt of a handler that ignores its timeout, and gives its slot to the next task. */
  #giveUp(lease: Lease): void {
    this.abandon(lease, timedOut(lease, "the handler has not returned"));
    if (lease.ran) {
      this.stuck.add(lease);
      this.owner.stuck(lease);
    }
    this.#dispatch();
  }
}

/** Returns the failure of an attempt that timed out. `detail` says how far its handler got. */
function timedOut(lease: Lease, detail: string): Failure {
  return { ...failureOf(new Stopped("timeout")), message: afterTimeout(lease.timeout, detail) };
}
