import { clearTimeout, setTimeout } from "../clock.js";
import type { Goal } from "./replay.js";

/**
 * Why a call is held. If the handler cannot continue, they are given up in this order. `aborted` is for a step that
 * its signal aborted, which comes second because another failure has probably caused that.
 */
const PURPOSES = ["experiment", "aborted", "turn", "barrier"] as const;
export type Purpose = (typeof PURPOSES)[number];

interface Hold {
  readonly purpose: Purpose;
  readonly goal: Goal;
  readonly resolve: (isMet: boolean) => void;
}

/** The bounds of the time without progress for which a call is held, in milliseconds. */
const SHORTEST = 1_000;
export const LONGEST_HOLD = 30_000;

/** The calls of an attempt that wait for its replay to reach other entries. */
export class Holds {
  #holds: Hold[] = [];
  #timer: NodeJS.Timeout | undefined;

  /** `limit` adjusts a bound to the attempt. `onRelease` is called before a held call continues. */
  constructor(
    private readonly limit: (bound: number) => number,
    private readonly onRelease: () => void,
  ) {}

  get isEmpty(): boolean {
    return this.#holds.length === 0;
  }

  /** Resolves with whether the goal was met, once `update` or `giveUp` decides that. */
  add(purpose: Purpose, goal: Goal): Promise<boolean> {
    return new Promise((resolve) => this.#holds.push({ purpose, goal, resolve }));
  }

  /** Releases the calls whose goals are met, and restarts the bound of the others. */
  update(): void {
    clearTimeout(this.#timer);
    const all = this.#holds;
    this.#holds = all.filter((h) => h.goal.next());
    for (const h of all) if (!h.goal.next()) this.#release(h, true);
    const first = this.#firstToGiveUp();
    if (first) this.#timer = setTimeout(() => this.giveUp(), this.limit(boundOf(first.goal)));
  }

  /** Releases one call whose goal is not met. The others may depend on it, so they get a new bound. */
  giveUp(): void {
    const first = this.#firstToGiveUp();
    if (!first) return;
    const isShared = first.purpose === "turn" || first.purpose === "barrier";
    const released = new Set(this.#holds.filter((h) => h === first || (isShared && h.purpose === first.purpose)));
    this.#holds = this.#holds.filter((h) => !released.has(h));
    for (const h of released) this.#release(h, false);
    this.update();
  }

  /** Drops the held calls, which then never continue. */
  close(): void {
    clearTimeout(this.#timer);
    this.#holds = [];
  }

  #release(hold: Hold, isMet: boolean): void {
    this.onRelease();
    hold.resolve(isMet);
  }

  /** Of several failures, the last one before the first unreached entry is the most likely to have caused it. */
  #firstToGiveUp(): Hold | undefined {
    const compare = (a: Hold, b: Hold): number =>
      PURPOSES.indexOf(a.purpose) - PURPOSES.indexOf(b.purpose) ||
      (a.goal.next()?.number ?? 0) - (b.goal.next()?.number ?? 0) ||
      b.goal.failure.number - a.goal.failure.number;
    return this.#holds.reduce<Hold | undefined>((best, h) => (best && compare(best, h) <= 0 ? best : h), undefined);
  }
}

/** Allows twice the time that the first run took from the failure to the next entry. */
function boundOf(goal: Goal): number {
  const gap = Date.parse(goal.next()?.started_at ?? "") - Date.parse(goal.failure.finished_at ?? "");
  return Math.min(SHORTEST + 2 * Math.max(gap || 0, 0), LONGEST_HOLD);
}
