import { hasEnded } from "../info.js";
import type { ApiNewTask, Stored } from "./records.js";

type Keyed = Pick<ApiNewTask, "queue" | "unique_key">;

const nameOf = (t: Keyed): string => JSON.stringify([t.queue, t.unique_key]);

/** The unique keys of the test client. A key is taken while its holder has not ended, and until its window ends. */
export class UniqueKeys {
  readonly #entries = new Map<string, { holder: Stored; until: number }>();

  clear(): void {
    this.#entries.clear();
  }

  /** Returns the task that has the same key, which may have ended within its window. A dead letter has it only if `keeps` says so. */
  holder(t: Keyed, now: number, keeps?: (deadLetter: Stored) => boolean): Stored | undefined {
    const e = t.unique_key ? this.#entries.get(nameOf(t)) : undefined;
    const isDead = e?.holder.state === "dead_letter" && keeps?.(e.holder);
    return e && (!hasEnded(e.holder.state) || e.until > now || isDead) ? e.holder : undefined;
  }

  take(holder: Stored): void {
    const until = Date.parse(holder.enqueued_at) + (holder.unique_window_seconds ?? 0) * 1000;
    if (holder.unique_key) this.#entries.set(nameOf(holder), { holder, until });
  }
}
