import type { Stored } from "./records.js";

const keyOf = (t: Stored): string => JSON.stringify([t.queue, t.singleton_key]);

/** Decides which task of the test client runs next, from priorities, fair keys and singleton keys. */
export class Dispatch {
  /** The ordered tasks that have started and not ended. They keep their keys between attempts. */
  readonly #holders = new WeakSet<Stored>();
  /** When each task became ready or will be, with a sequence number that breaks ties. */
  readonly #places = new WeakMap<Stored, { at: number; number: number }>();
  /** When each fair key last had its turn. */
  readonly #turns = new Map<string, number>();
  #last = 0;

  clear(): void {
    this.#turns.clear();
  }

  /** Puts a task at the end of its key's order. */
  placeLast(t: Stored, now: number): void {
    this.#places.set(t, { at: Math.max(now, Date.parse(t.run_at)), number: ++this.#last });
  }

  started(t: Stored): void {
    if (t.ordered) this.#holders.add(t);
    this.#turns.set(t.fair_key ?? "", ++this.#last);
  }

  ended(t: Stored): void {
    this.#holders.delete(t);
  }

  /** Returns the tasks that do not have to wait for another with the same singleton key. */
  admitted(all: Stored[]): Stored[] {
    const keyed = all.filter((t) => t.singleton_key);
    const pending = keyed.filter((t) => t.state === "pending").sort((a, b) => this.#compare(b, a));
    const ordered = new Set(pending.filter((t) => t.ordered).map(keyOf));
    const first = new Map<string, Stored>(); // later assignments take precedence
    for (const t of pending) if (ordered.has(keyOf(t))) first.set(keyOf(t), t);
    for (const t of keyed) if (this.#holders.has(t)) first.set(keyOf(t), t);
    for (const t of keyed) if (t.state === "running") first.set(keyOf(t), t);
    return all.filter((t) => !t.singleton_key || (first.get(keyOf(t)) ?? t) === t);
  }

  /** Returns the first of some pending tasks. */
  next(pending: Stored[]): Stored | undefined {
    const turn = (t: Stored): number => this.#turns.get(t.fair_key ?? "") ?? 0;
    return pending.sort((a, b) => b.priority - a.priority || turn(a) - turn(b) || (a.id < b.id ? -1 : 1))[0];
  }

  #compare(a: Stored, b: Stored): number {
    const [x, y] = [this.#places.get(a), this.#places.get(b)];
    return x && y ? x.at - y.at || x.number - y.number : 0;
  }
}
