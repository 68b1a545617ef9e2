// A rate limit as a form edits it.

import { count, duration } from "../format";
import type { Rate } from "../schema";

export const rateParts = ["tasks", "per", "burst"] as const;

/** The text of a rate's inputs. */
export type RateDraft = Record<(typeof rateParts)[number], string>;

/** The text of a number input, which is empty for the default. */
export const numberText = (n: number | undefined) => (n ? String(n) : "");

/** A burst that equals the number of tasks is the default, and follows that number when it is edited. */
export const draftOf = (r: Rate | undefined): RateDraft => ({
  tasks: numberText(r?.tasks),
  per: numberText(r?.per_seconds),
  burst: r?.burst === r?.tasks ? "" : numberText(r?.burst),
});

/** Returns undefined if the draft sets no limit. */
export const rateOf = ({ tasks, per, burst }: RateDraft): Rate | undefined =>
  Number(tasks) ? { tasks: Number(tasks), per_seconds: Number(per) || 1, burst: Number(burst) } : undefined;

/** States how many tasks can start in one period, if that is more than the rate's number. Otherwise it returns "". */
export function burstNote(r: Rate | undefined): string {
  const burst = r?.burst || r?.tasks || 0;
  if (!r || burst <= 1) return "";
  return `Up to ${count(r.tasks + burst - 1)} tasks can start in the first ${duration(r.per_seconds)}, and after an idle period. To stay within ${count(r.tasks)}, set the burst to 1.`;
}
