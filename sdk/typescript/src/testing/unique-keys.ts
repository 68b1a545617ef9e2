import { hasEnded } from "../info.js";
import { type ApiNewTask, getOrAdd, type Stored } from "./records.js";

type Keyed = Pick<ApiNewTask, "queue" | "unique_key">;

const nameOf = (t: Keyed): string => JSON.stringify([t.queue, t.unique_key]);

/** The unique keys of the test client. A key is taken while its holder has not ended, and until its window ends. */
export class UniqueKeys {
  readonly #entries = new Map<string, { holder: Stored; until: number }>();
  /** The tasks of each queue, key and kind that can become outdated. */
  readonly #series = new Map<string, Stored[]>();
  readonly #outdated = new WeakSet<Stored>();

  clear(): void {
    this.#entries.clear();
    this.#series.clear();
  }

  /** Returns the task that has the same key, which may have ended within its window. A dead letter has it only if `keeps` says so. */
  holder(t: Keyed, now: number, keeps?: (deadLetter: Stored) => boolean): Stored | undefined {
    const e = t.unique_key ? this.#entries.get(nameOf(t)) : undefined;
    const isDead = e?.holder.state === "dead_letter" && keeps?.(e.holder);
    return e && (!hasEnded(e.holder.state) || e.until > now || isDead) ? e.holder : undefined;
  }

  /** Gives a task its key. A debounce shortens no open window. */
  take(holder: Stored): void {
    if (!holder.unique_key) return;
    const until = Date.parse(holder.enqueued_at) + (holder.unique_window_seconds ?? 0) * 1000;
    const kept = holder.unique_mode === "debounce" ? this.#entries.get(nameOf(holder))?.until : undefined;
    this.#entries.set(nameOf(holder), { holder, until: Math.max(until, kept ?? 0) });
  }

  /** Notes that a task has the given payload, which may make the earlier tasks of its key and kind outdated. */
  joinSeries(t: Stored, given: ApiNewTask, hasSteps: (earlier: Stored) => boolean): void {
    if (!given.unique_key) return;
    const series = getOrAdd(this.#series, nameOf(given) + given.kind, () => []);
    if (given.unique_mode === "replace" || given.unique_mode === "debounce")
      for (const earlier of series.splice(0))
        if (earlier.state !== "cancelled" && !hasSteps(earlier)) this.#outdated.add(earlier);
    this.#outdated.delete(t);
    series.push(t);
  }

  /** Reports whether a later task of its kind has replaced or debounced a task. */
  isOutdated(t: Stored): boolean {
    return this.#outdated.has(t);
  }
}
