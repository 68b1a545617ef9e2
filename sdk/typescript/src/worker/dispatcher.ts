import { clearTimeout, performance, setImmediate, setTimeout } from "../clock.js";
import type { Settled } from "./attempt.js";
import type { Settings } from "./config.js";
import type { Lease } from "./lease.js";
import { type LeaseBoard, STARTED } from "./lease-board.js";
import { failed, type StopCause, Stopped } from "./outcome.js";
import { Pace } from "./pace.js";
import type { Session } from "./session.js";

/** The worker, as its dispatcher sees it. */
export interface DispatcherOwner {
  /** Runs an attempt. It never rejects. */
  execute(lease: Lease): Promise<Settled>;
  /** A slot has become free. */
  freed(): void;
  /** A handler has outlived its timeout, or such a handler has returned. */
  stuck(lease: Lease, isStuck: boolean): void;
  warn(message: string): void;
}

/** A handler that is still running this long after its timeout is stuck, in milliseconds. */
const STUCK_AFTER = 1_000;
/** The least time until the prefetched tasks are checked again. */
const MIN_REVIEW = 2;
/** Handlers that never wait for I/O yield to the event loop this often, so that requests overlap with them. */
const TIME_SLICE = 2;
/** The server allows a session 4,096 leases. */
const MAX_HELD = 4_000;
const LONGEST_TIMER = 2 ** 31 - 1;
const RELEASED: Settled = { kind: "released" };

/** Decides when leased tasks start. It enforces concurrency and timeouts, and never runs two attempts of a task at once. */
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
  #sliceStart: number | undefined;
  #closed = false;

  constructor(
    private readonly settings: Settings,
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

  /** Returns how many more tasks to lease. */
  room(session: Session, isPoll: boolean): number {
    if (this.#closed) return 0;
    const capacity = this.settings.concurrency + (session.isPipelined ? this.#pace.prefetch : 0);
    // A long poll cannot be lowered later, so with automatic prefetch it would get returned tasks straight back.
    const wanted = isPoll && this.settings.prefetch === undefined ? this.settings.concurrency : capacity;
    const free = Math.min(wanted - this.running.size, this.remaining) - this.#queue.length;
    // Finished tasks free their slots before their outcomes are recorded, but only so many may pile up.
    return Math.min(free, Math.min(3 * capacity + this.#parked.size, MAX_HELD) - session.leases.size);
  }

  accept(leases: Lease[]): void {
    const now = performance.now();
    for (const lease of leases) {
      if (lease.outcome) continue;
      // The server would accept the writes of an earlier attempt that still runs under this token.
      lease.isReissued ||= this.#active.get(lease.given.id) === lease.given.token;
      lease.handlerTime = this.#pace.handlerTime(now);
      if (this.#closed || lease.stopped || lease.isReissued) lease.session.finish(lease, RELEASED);
      else this.#enqueue(lease, now);
    }
    this.#dispatch();
  }

  /** Tells a lease's handler to stop. A lease that is still waiting is released. */
  stop(lease: Lease, why: StopCause): void {
    lease.stop(why);
    if (lease.outcome || this.running.has(lease)) return;
    if (this.#parked.get(lease.given.id) === lease) this.#parked.delete(lease.given.id);
    lease.session.finish(lease, RELEASED);
  }

  /** Starts no more tasks, and releases the waiting ones. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#reviewTimer);
    for (const lease of [...this.#queue.splice(0), ...this.#parked.values()]) this.stop(lease, "shutdown");
  }

  /** Frees the slot of a handler that does not return, and reports an outcome in its place. */
  abandon(lease: Lease, outcome: Settled): void {
    clearTimeout(this.running.get(lease));
    if (this.running.delete(lease)) this.#pace.finish(lease, performance.now());
    lease.session.finish(lease, outcome);
    this.owner.freed();
  }

  #dispatch(): void {
    if (this.#queue.length === 0) return;
    const now = performance.now();
    if (this.#sliceStart === undefined) {
      this.#sliceStart = now;
      setImmediate(() => {
        this.#sliceStart = undefined;
        this.#dispatch();
      });
    } else if (now - this.#sliceStart > TIME_SLICE) return;
    while (this.running.size < this.settings.concurrency && this.remaining > 0 && this.#queue.length > 0) {
      const lease = this.#queue.shift() as Lease;
      if (lease.outcome) lease.session.flushSoon();
      else if (this.#active.has(lease.given.id)) this.#park(lease);
      else if (this.board.claim(lease.ticket, STARTED)) this.#start(lease, now);
      else this.stop(lease, "lease_lost");
    }
  }

  /** Whether one more task could start beside the running and queued ones. */
  get #hasFreeSlot(): boolean {
    return this.running.size + this.#queue.length < this.settings.concurrency;
  }

  /** Makes a lease wait for a slot, and schedules its review if none is free. */
  #enqueue(lease: Lease, now: number): void {
    const wait = Math.max(this.#pace.patience(lease, now), MIN_REVIEW);
    if (!this.#hasFreeSlot && now + wait < this.#reviewAt) {
      this.#reviewAt = now + wait;
      clearTimeout(this.#reviewTimer);
      this.#reviewTimer = setTimeout(() => this.#returnOverdue(), Math.ceil(wait));
    }
    this.#queue.push(lease);
  }

  /** Returns the prefetched tasks that have waited too long. Later tasks go with them if that keeps their order. */
  #returnOverdue(): void {
    const now = performance.now();
    this.#reviewAt = Number.POSITIVE_INFINITY;
    let returned = false;
    for (const lease of this.#queue.splice(0)) {
      if (lease.outcome) continue;
      const isOverdue = !this.#hasFreeSlot && this.#pace.patience(lease, now) <= 0;
      if (isOverdue || (returned && lease.canUndo)) {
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

  #start(lease: Lease, now: number): void {
    const { given, session, timeout } = lease;
    const left = Math.max(lease.receivedAt + timeout - now, 0);
    this.remaining--;
    this.#active.set(given.id, given.token);
    this.running.set(
      lease,
      timeout > 0 && left < LONGEST_TIMER ? setTimeout(() => this.#timeOut(lease), left) : undefined,
    );
    // A crash counts against a task only if the server knows that it had started. Quick kinds skip that round trip on their first
    // delivery: a task that crashes the process then comes back as redelivered. A task that allows one death must not come back.
    const mayRepeat = !given.redelivered && given.max_worker_deaths !== 1;
    if (session.isPipelined && mayRepeat && this.#pace.isQuick(given.kind)) this.#run(lease, false);
    else session.confirmStart(lease, () => this.#run(lease, true));
  }

  #run(lease: Lease, confirmed: boolean): void {
    if (lease.stopped) {
      this.#returned(lease, lease.stopped === "timeout" ? timedOut(lease, "the handler had not started") : RELEASED);
      return;
    }
    this.#pace.start(lease, performance.now());
    void this.owner.execute(lease).then((outcome) => this.#returned(lease, outcome, confirmed));
  }

  #returned(lease: Lease, outcome: Settled, confirmed = false): void {
    // The handler may have blocked the event loop, and with it the timer.
    if (performance.now() >= this.#reviewAt) this.#returnOverdue();
    this.#active.delete(lease.given.id);
    if (this.running.has(lease)) this.abandon(lease, outcome);
    else if (this.stuck.delete(lease)) this.owner.stuck(lease, false);
    if (lease.keyHold) this.#releaseKey(lease.given);
    // Part of the parked attempt's timeout is used up, so it is released and leased again.
    const parked = this.#parked.get(lease.given.id);
    if (parked) this.stop(parked, "superseded");
    // The outcome is then sent before the next task starts, so that a crash neither loses it nor counts against its task.
    const sendFirst = confirmed || !this.#pace.isQuick(lease.given.kind);
    if (sendFirst && this.#queue.length > 0) setImmediate(() => this.#dispatch());
    else this.#dispatch();
  }

  /** Releases the prefetched tasks of a key that is now held. The servers do not revoke their leases. */
  #releaseKey({ queue, fair_key = "" }: Lease["given"]): void {
    for (const lease of this.#queue.splice(0)) {
      if (lease.given.queue !== queue || (lease.given.fair_key ?? "") !== fair_key) this.#queue.push(lease);
      else if (!lease.outcome) lease.session.finish(lease, RELEASED);
    }
  }

  #timeOut(lease: Lease): void {
    const giveUp = (): void => {
      this.abandon(lease, timedOut(lease, "the handler has not returned"));
      if (lease.ran) {
        this.stuck.add(lease);
        this.owner.stuck(lease, true);
      }
      this.#dispatch();
    };
    this.running.set(lease, setTimeout(giveUp, lease.cleanupTime + STUCK_AFTER));
    lease.stop("timeout");
  }
}

function timedOut(lease: Lease, detail: string): Settled {
  return {
    ...failed(new Stopped("timeout")),
    message: `timed out after ${lease.timeout / 1000} s: ${detail}`,
  } as Settled;
}
