// This file and error-detail.ts have the code that only the deprecated `steps.step` needs. Its behavior is frozen.
//
// A handler sees every failure of such a step, so the failure must stand if work depends on it. The failure is written as provisional
// before any further work starts. A retry then runs an experiment: it blocks the failed call, and checks whether the handler still reaches
// the later entries. See docs/adr/0024.
import { causesOf, chainOf, failed, Permanent } from "../worker/outcome.js";
import type { Flow } from "./flow.js";
import { parseTime } from "./order.js";
import { entriesOf, retrySleep } from "./retries.js";
import type { Entry, Write } from "./store.js";

/** The call of a step whose failure a retry has reopened. */
interface Experiment {
  readonly failure: Entry;
  /** The error is that of an abort, which another failure has probably caused. */
  readonly isAbort: boolean;
  go(): void;
}

/** Tracks the failures of `steps.step` in an attempt. */
export class StepFailures {
  /** How many errors the handler has been given. */
  count = 0;
  /** The errors that each step has thrown to the handler, by name. */
  readonly #thrown = new Map<string, unknown[]>();
  /** The failures that have not been written, by name. */
  readonly open = new Map<string, Write>();
  /** The steps that have started after a failure. */
  readonly followers = new Set<string>();
  experiments: Experiment[] = [];

  constructor(private readonly flow: Flow) {}

  /** Returns how many calls of a step have failed in this attempt. */
  calls(name: string): number {
    return this.#thrown.get(name)?.length ?? 0;
  }

  /** Notes that the handler is given a step's error. `write` records the failure, unless it has an entry. */
  add(name: string, error: unknown, write?: Write): void {
    this.count++;
    if (this.#thrown.get(name)?.push(error) === undefined) this.#thrown.set(name, [error]);
    if (write) this.open.set(name, write);
  }

  /** Forgets the steps whose names a checkpoint has freed. */
  forget(prefix: string): void {
    for (const names of [this.#thrown, this.followers])
      for (const name of names.keys()) if (name.startsWith(prefix)) names.delete(name);
  }

  /** Writes a step's first failure before the handler gets it. In a replay, a wait that ends before the write precedes the failure. */
  async recordFirst(name: string, write: Write): Promise<Entry | undefined> {
    const { flow } = this;
    if (flow.journal.get("step", name)) return undefined;
    this.open.set(name, write);
    await flow.recordEarlier();
    return flow.journal.get("step", name);
  }

  /** Writes the open failures one at a time, so that they are recorded in the order in which the handler got them. */
  async record(): Promise<void> {
    const { journal } = this.flow;
    const failures = [...this.open];
    this.open.clear();
    for (const [name, write] of failures) {
      // Work may already depend on the failure that this one replaces.
      const isFinal = !retrySleep(journal, name) && stands(journal.get("step", name));
      await journal.write({ ...write, reopen: isFinal ? "never" : "by_retry" }, entriesOf(journal, name));
    }
  }

  /**
   * Ends the attempt. If it has failed, the retry runs the steps whose failures are unwritten. Such a failure is written only if its step
   * may compensate a provisional failure, because the retry's experiment then needs the entry. The experiment cannot see a step without an
   * entry, so the failures before such a step are confirmed.
   */
  async close(thrown: { error: unknown } | undefined): Promise<void> {
    const { journal } = this.flow;
    if (this.count === 0) return;
    const provisional = [...journal.entries()].filter((e) => e.kind === "step" && e.provisional);
    if (thrown) {
      if (provisional.length === 0) return;
      const isFailure = !journal.store.stopped && failed(thrown.error).kind === "failed";
      for (const name of this.open.keys()) if (!isFailure || journal.get("step", name)) this.open.delete(name);
    }
    await this.record();
    if ([...this.followers].every((name) => journal.get("step", name))) return;
    await journal.confirm(provisional.filter((e) => this.#thrown.has(e.name)));
  }

  /** Returns the error that ends the attempt. It is permanent if every retry would replay it. */
  conclude(error: unknown): unknown {
    const { journal, owner } = this.flow;
    const outcome = failed(error);
    if (this.count === 0 || this.open.size > 0 || outcome.kind !== "failed" || outcome.permanent) return error;
    const causes = causesOf(error);
    const entries = [...journal.entries()].sort((a, b) => a.number - b.number);
    const failure = entries.find((e) => stands(e) && this.#thrown.get(e.name)?.some((thrown) => causes.has(thrown)));
    if (!failure || entries.some((e) => e.provisional)) return error;
    // Earlier entries may belong to other branches.
    const later = entries.findLast((e) => e.number > failure.number && e.state !== "failed");
    const work = later ? `${later.kind} ${JSON.stringify(later.name)}` : "other work";
    const word = /^[\w./:@-]+$/.test(failure.name) ? failure.name : `'${failure.name.replaceAll("'", "'\\''")}'`;
    const message =
      `step ${JSON.stringify(failure.name)} is not retried, because ${work} followed its failure and stays in effect ` +
      "(steps.run, or the worker option stepAsRun, retries a step before the handler sees its error; " +
      "enqueue a new task to start over, or, only if that work undid no earlier step, use: " +
      `rowlock task retry ${owner.task.id} --${journal.hasRules ? "only" : "from"}-step ${word}): ${outcome.message}`;
    return Object.assign(new Permanent(error), { message });
  }

  /**
   * Reports, within an operation, whether a reopened step runs again. Its call is held while the rest of the handler replays. If the
   * handler reaches all later entries, none depends on the failure. Otherwise the failure is confirmed.
   */
  async isRepeated(failure: Entry, error: unknown, signal: AbortSignal | undefined): Promise<boolean> {
    const { flow } = this;
    if (failure.number > flow.order.lastCheckpoint) {
      await flow.park((go) => this.experiments.push({ failure, isAbort: isAbort(error), go }));
      if (this.#isIndependent(failure)) {
        await flow.admit();
        if (!signal?.aborted && !(isAbort(error) && this.count > 0)) {
          await flow.journal.write({}, [failure]);
          return true;
        }
      }
    }
    await flow.order.during(flow.journal.confirm([failure]));
    return false;
  }

  /** Ends the experiments that have succeeded, and reports whether there were any. */
  advance(): boolean {
    const all = this.experiments;
    this.experiments = all.filter((x) => !this.#isIndependent(x.failure) || void x.go());
    return this.experiments.length < all.length;
  }

  /** Ends the experiment of the last failure before the first unreached entry, because that entry most likely depends on it. */
  giveUp(): void {
    const { order, replay } = this.flow;
    const earliest = Math.min(...this.experiments.map((x) => x.failure.number));
    const missing = order.expected.find((e) => lastNumber(e) > earliest && !replay.hasReached(e));
    const rank = (x: Experiment): number =>
      x.isAbort ? 2 : Number(order.timeOf(x.failure) > parseTime(missing?.started_at));
    this.experiments.sort((a, b) => rank(a) - rank(b) || b.failure.number - a.failure.number);
    this.experiments.shift()?.go();
  }

  #isIndependent(failure: Entry): boolean {
    const { order, replay } = this.flow;
    return !order.expected.findLast((e) => lastNumber(e) > failure.number && !replay.hasReached(e));
  }
}

/** Reports whether an error is that of an aborted signal. */
export function isAbort(error: unknown): boolean {
  return chainOf(error).some((e) => (e as Error | undefined)?.name === "AbortError");
}

function lastNumber({ number, position = 0 }: Entry): number {
  return Math.max(number, position);
}

function stands(entry: Entry | undefined): boolean {
  return entry?.kind === "step" && entry.state === "failed" && !entry.provisional;
}
