import { clearTimeout, setTimeout } from "../clock.js";
import type { Journal } from "./journal.js";
import type { Entry } from "./store.js";

/** How often an attempt asks the servers whether a signal has arrived, in milliseconds. */
export const POLL = 1_000;

/** A call that waits for the first or all of some entries. */
export interface ParkedWait {
  readonly pending: Entry[];
  readonly first: boolean;
}

/**
 * Notices signals while a branch outside steps delays a suspension.
 *
 * A replay orders results by the servers' times, so a poll must not let a signal overtake an earlier result. It therefore reads all
 * waits together, and reads nothing while a branch waits for a child, whose entry cannot be refreshed.
 */
export class SignalPoll {
  /** With the function that continues each wait. */
  readonly waits = new Map<ParkedWait, () => void>();
  isReading = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly journal: Journal,
    private readonly onEnd: () => void,
  ) {}

  /** Schedules one poll, unless one is scheduled. */
  schedule(): void {
    this.#timer ??= setTimeout(() => void this.#read(), POLL);
  }

  cancel(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  async #read(): Promise<void> {
    this.#timer = undefined;
    const all = [...this.waits.keys()];
    if (all.some((w) => w.pending.some((e) => e.kind === "child"))) return;
    const waits = all.filter((w) => w.pending.some((e) => e.kind === "signal" || e.kind === "race"));
    this.isReading = true;
    try {
      await this.journal.refresh(waits.flatMap((w) => w.pending));
      for (const wait of waits) if (this.#isOver(wait)) this.waits.get(wait)?.();
    } catch {
      // The suspension does not depend on a poll. The journal keeps an error that must end the attempt.
    }
    this.isReading = false;
    this.onEnd();
  }

  #isOver({ pending, first }: ParkedWait): boolean {
    const hasEnded = (e: Entry): boolean =>
      this.journal.has(e) && this.journal.get(e.kind, e.name)?.state !== "pending";
    return first ? pending.some(hasEnded) : pending.every(hasEnded);
  }
}
