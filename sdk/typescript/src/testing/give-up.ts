// The test client's rules for `giveUpAfter`. Times are in milliseconds.

import { hasEnded } from "../info.js";
import type { Stored } from "./records.js";

/** Starts a task's period, if it has one, at the time when the task is due. */
export function startPeriod(t: Stored, now: number): void {
  if (!t.give_up_after_seconds) return;
  const due = Math.max(now, Date.parse(t.run_at));
  t.give_up_at = new Date(due + t.give_up_after_seconds * 1000).toISOString();
}

/** Starts a new period for a task that is retried, if the old one has passed. */
export function renewPeriod(t: Stored, now: number): void {
  if (hasPassed(t, now)) startPeriod(t, now);
}

/** Reports whether a task's period has passed, in any state. */
export function hasPassed(t: Stored, now: number): boolean {
  return t.give_up_at !== undefined && Date.parse(t.give_up_at) <= now;
}

/** Returns when a waiting task gives up, or Infinity. A running attempt may finish. */
export function givesUpAt(t: Stored): number {
  const waits = t.state !== "running" && !hasEnded(t.state);
  return waits && t.give_up_at ? Date.parse(t.give_up_at) : Number.POSITIVE_INFINITY;
}
