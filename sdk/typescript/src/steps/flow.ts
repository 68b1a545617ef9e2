import { clearTimeout, performance, setImmediate, setTimeout } from "../clock.js";
import { inSpan } from "../trace.js";
import { causesOf, Permanent, waitForKey } from "../worker/outcome.js";
import type { RunningTask } from "../worker/running.js";
import { Branches, type StepZone, zone } from "./branches.js";
import { TaskCancelled } from "./errors.js";
import { StepFailures } from "./failures.js";
import { Holds, LONGEST_HOLD, type Purpose } from "./holds.js";
import { type Interruption, Journal, Postponed } from "./journal.js";
import type { Goal } from "./replay.js";
import type { Entry, JournalStore, Suspension } from "./store.js";

/** The attempt, as its flow sees it. */
export interface FlowOwner {
  readonly task: RunningTask;
  /** Undefined if the handler's branches are unknown. */
  readonly branches: Branches | undefined;
  /** The longest time for which a branch of this handler has outlasted a suspension, in milliseconds. */
  lateness: number;
  /** Stops waiting for the handler or middleware, which will never return. */
  abandon(): void;
}

/** How long a branch may run outside steps before the task is suspended regardless, in milliseconds. */
const BRANCH_PATIENCE = 10_000;
/** How long every suspension is delayed if the branches are unknown. */
const BLIND_PATIENCE = 250;
/** The same, while a step's error may still be on its way out of the handler. */
const BLIND_ERROR_PATIENCE = 5_000;

/**
 * Schedules the journal operations of one attempt. An operation that has to wait never resolves, so no catch or finally block can
 * interfere. Once all branches of the handler have finished or are waiting, the attempt is suspended.
 */
export class Flow {
  readonly journal: Journal;
  readonly failures: StepFailures;
  #interruption: Interruption | undefined;
  readonly #waits: Suspension[] = [];
  /** The earliest deadline of the awaited entries, by `Date.now`. */
  #due = Number.POSITIVE_INFINITY;
  readonly #holds: Holds;
  /** Operations that are neither finished, held nor waiting. */
  #active = 0;
  #isCheckScheduled = false;
  #hasReplayProgressed = false;
  /** Suspends the task although a branch may be running. */
  #patience: NodeJS.Timeout | undefined;
  /** When the last operation ended or began to wait, by `performance.now`. */
  #idleSince = 0;
  /** The result of all replays without a value. Creating promises is most of a replay's cost. */
  #nothing: Promise<unknown> | undefined;
  #isCancelled = false;
  #closed = false;
  #isSuspended = false;
  #onIdle: (() => void) | undefined;

  constructor(
    readonly owner: FlowOwner,
    store: JournalStore,
  ) {
    this.journal = new Journal(store);
    this.failures = new StepFailures(this.journal, owner.task.id);
    // With known branches, a hold ends as soon as none is running, so it can afford a longer bound.
    const limit = (bound: number): number => this.#within(owner.branches ? Math.max(bound, BRANCH_PATIENCE) : bound);
    this.#holds = new Holds(limit, () => this.#enter());
    if (owner.branches) owner.branches.onChange = () => this.#checkSoon();
  }

  /** Whether an operation that only replays an entry may skip `run`. */
  get canReplay(): boolean {
    return this.journal.isLoaded && !this.#closed && !this.journal.problem && !this.failures.isPending && !this.#step();
  }

  /** Whether the attempt is ending. */
  get isClosed(): boolean {
    return this.#closed;
  }

  /** The signal of the step whose function is calling. */
  get stepSignal(): AbortSignal | undefined {
    return this.#step()?.signal();
  }

  /** Returns the result of a replayed operation. */
  replayed(value: unknown): Promise<unknown> {
    if (value === undefined && this.#nothing !== undefined) return this.#nothing;
    const promise = this.owner.branches ? this.owner.branches.lend(resolved, value) : resolved(value);
    if (value === undefined) this.#nothing = promise;
    return promise;
  }

  /** Runs an operation. `step` is its name if it is a step. */
  run<T>(operation: () => Promise<T>, step?: string): Promise<T> {
    const outer = this.#step();
    if (outer) {
      const why = "a recorded step does not run again, so move the call out of its function";
      return Promise.reject(new Permanent(`step ${JSON.stringify(outer.name)} uses the journal: ${why}`));
    }
    const result = zone.run(undefined, () => this.#run(operation, step));
    return this.owner.branches?.own(result) ?? result;
  }

  async #run<T>(operation: () => Promise<T>, step: string | undefined): Promise<T> {
    if (this.#closed) {
      if (this.#isSuspended) this.#noteLateBranch();
      this.owner.abandon();
      return never();
    }
    if (this.journal.problem) throw this.journal.problem.error;
    this.#enter();
    try {
      if (!this.journal.isLoaded) await this.journal.load();
      if (this.failures.isPending) await this.failures.record(step);
      return await operation();
    } catch (e) {
      if (!(e instanceof Postponed)) throw e;
      this.interrupt(this.#outcomeOf(e));
      return never();
    } finally {
      this.#leave();
    }
  }

  /** Calls a step's function, within an operation. */
  async call<T>(name: string, signal: () => AbortSignal, fn: () => T): Promise<Awaited<T>> {
    const step: StepZone = { flow: this, name, signal };
    try {
      // Resolved inside the zone, because some thenables only start working when they are awaited.
      return await zone.run(step, () => inSpan(`step ${name}`, () => Promise.resolve(fn())));
    } finally {
      step.flow = undefined;
    }
  }

  /**
   * Throws a step's error, within an operation. It happens in a macrotask of its own, in which therefore only code runs that follows from
   * the error. `note` is called first.
   */
  fail(step: string, error: unknown, note: () => void): Promise<never> {
    this.#enter();
    return new Promise((_, reject) => {
      setImmediate(() => {
        note();
        this.failures.current = step;
        reject(error);
      });
      setImmediate(() => {
        this.failures.current = undefined;
        this.#leave();
      });
    });
  }

  /** Throws the task's graceful cancellation. */
  cancel(): never {
    this.#isCancelled = true;
    throw new TaskCancelled();
  }

  /** Holds an operation until the replay has met a goal or makes no more progress, and reports whether it was met. */
  hold(purpose: Purpose, goal: Goal): Promise<boolean> {
    const isMet = this.#closed ? never() : this.#holds.add(purpose, goal);
    this.journal.replay.onProgress ??= () => this.#replayProgressed();
    this.#replayProgressed();
    this.#leave();
    return isMet;
  }

  /** Resolves, within an operation, when it may start work that is not recorded yet. */
  async admit(): Promise<void> {
    await this.passBarrier();
    if (this.journal.hasUnconfirmed) await this.journal.confirm();
  }

  /** Resolves, within an operation, when the handler has replayed its reaction to the recorded failures. */
  async passBarrier(): Promise<void> {
    const { replay } = this.journal;
    const goal = replay.barrier();
    if (!goal) return;
    await this.hold("barrier", goal); // even a goal that is met waits for the microtasks, in which an error may still travel
    replay.passBarrier();
  }

  /** Waits, within an operation, for the first or all of some entries. The attempt ends instead of continuing. */
  wait(pending: Entry[], first: boolean): Promise<never> {
    for (const e of pending) {
      if (e.state !== "pending") this.#due = 0;
      else if (e.deadline) this.#due = Math.min(this.#due, Date.parse(e.deadline));
      if (this.journal.has(e)) continue;
      throw new Permanent(
        `${e.kind} ${JSON.stringify(e.name)} cannot be awaited, because a checkpoint has forgotten it`,
      );
    }
    this.#waits.push({ entries: [...new Set(pending.map((e) => e.number))], first });
    this.#leave();
    return never();
  }

  /** Ends the attempt with an outcome. Running steps still finish. */
  interrupt(outcome: Interruption): void {
    if (this.#closed) return;
    this.#stop();
    this.#interruption = outcome;
    this.owner.abandon();
  }

  /**
   * Lets the running steps finish and records the failures that must be kept. `thrown` holds the handler's error. It returns or throws
   * what replaces the handler's own outcome, if anything does.
   */
  async close(thrown: { error: unknown } | undefined): Promise<Interruption | "cancelled" | undefined> {
    const { failures, journal } = this;
    this.#stop();
    if (this.#active > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    const isCancelled = this.#isCancelled && [...causesOf(thrown?.error)].some((e) => e instanceof TaskCancelled);
    const hasFailed = thrown && !this.#interruption && !isCancelled;
    try {
      await (hasFailed ? failures.recordLast(thrown.error) : failures.record());
    } catch (e) {
      // Other errors are the journal's problem. A task that has completed does not need the record.
      if (e instanceof Postponed && (this.#interruption || hasFailed)) return this.#outcomeOf(e);
    }
    if (journal.problem) throw journal.problem.error;
    this.#isSuspended = this.#interruption?.kind === "suspended";
    if (hasFailed) throw failures.conclude(thrown.error);
    return this.#interruption ?? (isCancelled ? "cancelled" : undefined);
  }

  #step(): StepZone | undefined {
    const current = zone.getStore();
    return !(current instanceof Branches) && current?.flow === this ? current : undefined;
  }

  #outcomeOf({ message, outcome }: Postponed): Interruption {
    if (message) this.owner.task.progress(0, message);
    return outcome ?? waitForKey(this.owner.task.enqueuedAt);
  }

  #stop(): void {
    this.#closed = true;
    this.#holds.close();
    clearTimeout(this.#patience);
  }

  #enter(): void {
    this.#active++;
    clearTimeout(this.#patience);
    this.#patience = undefined;
  }

  #leave(): void {
    if (--this.#active > 0) return;
    if (this.#waits.length > 0) this.#idleSince = performance.now();
    if (this.#closed) this.#onIdle?.();
    else this.#checkSoon();
  }

  #replayProgressed(): void {
    this.#hasReplayProgressed = true;
    this.#checkSoon();
  }

  /** The check waits for the microtasks, in which other branches may start operations. */
  #checkSoon(): void {
    if (this.#isCheckScheduled || (this.#waits.length === 0 && this.#holds.isEmpty)) return;
    this.#isCheckScheduled = true;
    zone.run(undefined, setImmediate, () => {
      this.#isCheckScheduled = false;
      if (!this.#closed) this.#check();
    });
  }

  #check(): void {
    const { branches } = this.owner;
    if (this.#hasReplayProgressed) this.#holds.update();
    this.#hasReplayProgressed = false;
    if (this.#active > 0) return;
    const isIdle = branches !== undefined && branches.running() === undefined;
    if (!this.#holds.isEmpty) {
      if (isIdle) this.#holds.giveUp();
    } else if (this.#waits.length === 0) return;
    else if (isIdle) this.#suspend();
    else this.#patience ??= setTimeout(() => this.#suspend(), this.#within(this.#delay()));
  }

  /** Returns how long to wait for branches that may be running. */
  #delay(): number {
    const { hasOpen } = this.failures;
    const learned = Math.min(2 * this.owner.lateness, LONGEST_HOLD);
    if (this.owner.branches) return hasOpen ? LONGEST_HOLD : Math.max(BRANCH_PATIENCE, learned);
    if (hasOpen) return Math.max(BLIND_ERROR_PATIENCE, learned);
    return Math.min(Math.max(BLIND_PATIENCE, learned), this.#due - Date.now());
  }

  /** Makes later suspensions of the handler wait for a branch that this one has cut off. */
  #noteLateBranch(): void {
    this.owner.lateness = Math.max(this.owner.lateness, performance.now() - this.#idleSince);
    const advice = "it continues when the task resumes, so move its slow work into a step";
    this.journal.store.warn("late branch", `a branch reached a step after the task was suspended: ${advice}`);
  }

  /** Limits a delay to a third of the attempt's remaining time. */
  #within(delay: number): number {
    return Math.max(Math.min(delay, (this.journal.store.deadline - performance.now()) / 3), 0);
  }

  #suspend(): void {
    const awaited = this.owner.branches?.running();
    if (awaited) {
      const advice = "end that work before the wait, or move it into a step";
      this.journal.store.warn("branch", `a suspension was delayed by a branch that still awaits ${awaited}: ${advice}`);
    }
    const isShielded = this.journal.shields > 0 && this.journal.hasRules;
    this.interrupt({ kind: "suspended", ...merge(this.#waits), ...(isShielded && { shielded: true }) });
  }
}

/** Returns a suspension that ends no later than the first of several. */
function merge(waits: Suspension[]): Suspension {
  if (waits.length === 1) return waits[0] as Suspension;
  // A branch that needs all of its entries cannot continue before any one of them is ready.
  return { entries: [...new Set(waits.flatMap((w) => (w.first ? w.entries : w.entries.slice(-1))))], first: true };
}

function resolved<T>(value: T): Promise<T> {
  return Promise.resolve(value);
}

/** Each promise is new, so that the abandoned handler can be garbage collected. */
function never(): Promise<never> {
  return new Promise(() => {});
}
