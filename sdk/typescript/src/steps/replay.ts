import type { Entry } from "./store.js";

/** The end of the name of the sleep that exists while a step waits for its own retry. */
export const RETRY_SUFFIX = " (retry)";

/** Entries that the handler is expected to reach after a failure. */
export interface Goal {
  readonly failure: Entry;
  /** Returns the next entry that is still expected, or undefined once the goal is met. */
  next(): Entry | undefined;
}

/** Tracks how far a handler has replayed the entries that its attempt started with. It costs nothing unless one has failed. */
export class Replay {
  /** Called when the handler reaches an entry or is given a failure. */
  onProgress: (() => void) | undefined;
  /** The failures of steps since the last checkpoint that are not reopened and that the handler has not been given, the earliest last. */
  readonly #undelivered: Entry[];
  /** The numbers of the reached entries, if there are failures. */
  readonly #reached: Set<number> | undefined;
  #lastCheckpoint = 0;
  #barrier: Goal | undefined;

  constructor(private readonly entries: readonly Entry[]) {
    let failures: Entry[] = [];
    for (const e of entries) {
      if (e.kind === "checkpoint") this.#lastCheckpoint = e.number;
      else if (e.state === "failed" || e.state === "timed_out" || e.interrupted) failures.push(e);
    }
    if (failures.length > 0) {
      const sleeps = new Set(entries.filter((e) => e.kind === "sleep").map((e) => e.name));
      const isRetrying = (e: Entry): boolean => e.kind === "step" && sleeps.has(e.name + RETRY_SUFFIX);
      failures = failures.filter((e) => !isRetrying(e));
      this.#reached = new Set();
    }
    this.#undelivered = failures
      .filter((e) => e.number > this.#lastCheckpoint && e.kind === "step" && e.state === "failed" && !e.reopened)
      .reverse();
    const [first] = failures;
    if (!first) return;
    // Reaching a failed step is not enough: its error has to arrive before it can abort another branch.
    const reached = this.#goal(first, Math.max(first.number, this.#lastCheckpoint)); // the handler may skip what precedes a checkpoint
    this.#barrier = { failure: first, next: () => reached.next() ?? this.#undelivered.at(-1) };
  }

  reach({ number }: Entry): void {
    if (!this.#reached) return;
    this.#reached.add(number);
    this.onProgress?.();
  }

  /** Notes that an entry will not be replayed any more, because it has been delivered as a failure or removed. */
  remove(entry: Entry): void {
    const at = this.#undelivered.findLastIndex((e) => e.number === entry.number);
    if (at >= 0) this.#undelivered.splice(at, 1);
    this.reach(entry);
  }

  /** Returns the goal that shows that nothing depends on a reopened failure, or undefined if a later checkpoint may. */
  experiment(failure: Entry): Goal | undefined {
    return failure.number < this.#lastCheckpoint ? undefined : this.#goal(failure, failure.number + 1);
  }

  /** Returns the goal that must be met before new work starts, because the handler may not have reacted to a failure yet. */
  barrier(): Goal | undefined {
    return this.#barrier;
  }

  /** Reports whether a step ended after a failure that the handler has not been given yet. */
  isEarly(step: Entry): boolean {
    return (this.#undelivered.at(-1)?.number ?? step.number) < step.number;
  }

  /** Returns the goal that must be met before such a step is replayed, so that branches see results in their original order. */
  turn(step: Entry): Goal {
    const failure = this.#undelivered.at(-1) as Entry;
    return { failure, next: () => (this.isEarly(step) ? this.#undelivered.at(-1) : undefined) };
  }

  /** Stops expecting the standing failures, because the handler does not reach them. */
  abandonTurns(): void {
    this.#undelivered.length = 0;
  }

  passBarrier(): void {
    this.#barrier = undefined;
  }

  /** Returns the goal of reaching all entries from a number on. */
  #goal(failure: Entry, from: number): Goal {
    let at = 0;
    const isExpected = ({ number, position = 0 }: Entry): boolean =>
      position > 0 && Math.max(number, position) >= from && !this.#reached?.has(number);
    const next = (): Entry | undefined => {
      while (at < this.entries.length && !isExpected(this.entries[at] as Entry)) at++;
      return this.entries[at];
    };
    return { failure, next };
  }
}
