import { type Entry, isMarker } from "./store.js";

/** How many names of missed steps a warning or an outcome has. */
export const MAX_MISSED = 10;

/** The last save of a checkpoint, which has not been written because it may repeat that of an earlier attempt. */
export interface HeldSave {
  /** Reports whether the replay has passed the stored save, so that this one is not older. */
  hasCaughtUp(): boolean;
  /** Reports whether this save is the status of a handler that suspends now. */
  isCurrent(): boolean;
  write(): Promise<void>;
}

/** Tracks which of the entries that the handler created in earlier attempts this attempt has reached. */
export class Replay {
  #entries: readonly Entry[] = [];
  /** By number. Messages and signals that arrived before their waits have no position, and are not included. */
  readonly #unreached = new Map<number, Entry>();
  /** The handler continues from a checkpoint, so it skips the entries with lower positions. */
  #horizon = 0;
  /** The step or wait that earlier attempts created last. */
  #newest: Entry | undefined;

  /** Takes the entries that the attempt starts with. */
  load(entries: readonly Entry[]): void {
    this.#entries = entries;
    for (const e of entries) {
      if (!e.position || e.kind === "message") continue;
      this.#unreached.set(e.number, e);
      if (isWork(e) && e.position > (this.#newest?.position ?? 0)) this.#newest = e;
    }
  }

  /** Whether the handler has passed the newest step or wait, if there is one. */
  get hasPassedNewest(): boolean {
    return !this.#newest || this.hasPassed(this.#newest);
  }

  /** Whether the handler has yet to reach an entry. */
  get isBehind(): boolean {
    return this.#unreached.size > 0;
  }

  /** Whether the handler continues from the stored value of a checkpoint. */
  get isResumed(): boolean {
    return this.#horizon > 0;
  }

  /** Notes that the handler has reached an entry, or has removed it. */
  reach({ number }: Entry): void {
    this.#unreached.delete(number);
  }

  hasReached({ number }: Entry): boolean {
    return !this.#unreached.has(number);
  }

  /** Notes that the handler continues from the stored value of a checkpoint. */
  resumeFrom(checkpoint: Entry): void {
    this.#horizon = Math.max(this.#horizon, checkpoint.number);
  }

  /** Reports whether the handler has reached or skips an entry. */
  hasPassed(entry: Entry): boolean {
    return this.hasReached(entry) || positionOf(entry) < this.#horizon;
  }

  /** Returns the first work that followed the stored save of a checkpoint. */
  after(checkpoint: Entry): Entry | undefined {
    let first: Entry | undefined;
    for (const e of this.#entries) {
      if (positionOf(e) <= checkpoint.number || !isWork(e)) continue;
      if (!first || positionOf(e) < positionOf(first)) first = e;
    }
    return first;
  }

  /** Returns the names of the recorded steps that the handler has not passed, in the order in which earlier attempts reached them. */
  missed(): string[] {
    return [...this.#unreached.values()]
      .filter((e) => e.kind === "step" && !isMarker(e) && !this.hasPassed(e))
      .sort((a, b) => positionOf(a) - positionOf(b))
      .map((e) => e.name);
  }
}

function isWork(entry: Entry): boolean {
  return entry.kind !== "checkpoint" && !isMarker(entry);
}

function positionOf({ position = 0 }: Entry): number {
  return position;
}
