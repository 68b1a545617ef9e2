import { Heap } from "./heap.js";
import type { Stored } from "./records.js";

/** Has at most one time for each task. `timeOf` returns it, or Infinity, and is asked again after `note`. */
export class Timers {
  readonly #changed = new Set<Stored>();
  readonly #times = new Map<Stored, number>();
  readonly #heap = new Heap<{ task: Stored; at: number }>(
    (a, b) => a.at - b.at,
    ({ task, at }) => this.#times.get(task) === at,
  );

  constructor(private readonly timeOf: (t: Stored) => number) {}

  clear(): void {
    this.#changed.clear();
    this.#times.clear();
  }

  /** Records that a task's time may have changed. */
  note(t: Stored): void {
    this.#changed.add(t);
  }

  /** Returns the tasks whose times have come. */
  take(now: number): Stored[] {
    this.#update();
    const due: Stored[] = [];
    while (this.#heap.top && this.#heap.top.at <= now) due.push(this.#pop());
    return due;
  }

  /** Returns the least of `limit` and of `wanted` for all tasks. A task's `wanted` must not precede its time. */
  earliest(wanted: (t: Stored) => number, limit: number): number {
    this.#update();
    let least = limit;
    while (this.#heap.top && this.#heap.top.at < least) least = Math.min(least, wanted(this.#pop()));
    return least;
  }

  #pop(): Stored {
    const { task } = this.#heap.pop() as { task: Stored };
    this.#times.delete(task);
    this.#changed.add(task);
    return task;
  }

  #update(): void {
    for (const task of this.#changed) {
      const at = this.timeOf(task);
      if (at === this.#times.get(task)) continue;
      this.#times.set(task, at);
      if (at < Number.POSITIVE_INFINITY) this.#heap.push({ task, at });
    }
    this.#changed.clear();
  }
}
