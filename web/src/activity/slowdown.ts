// Finds the period in which a queue or kind ran much slower than before.

import type { ActivityGroup } from "../schema";

export interface Slowdown {
  /** The typical run times before and during the period, in seconds. */
  before: number;
  during: number;
  /** The period's first and last step. */
  first: number;
  last: number;
  /** Whether the period includes the most recent attempts. */
  ongoing: boolean;
}

const leastAttempts = 5;
const leastFactor = 2;
const leastSeconds = 0.1;
/** How many standard errors the change must exceed. It is high because thousands of periods are compared. */
const leastScore = 6;
/** A step's median is hardly more reliable with more attempts than this. */
const greatestWeight = 20;

/** Sums over steps, of the weighted logarithms of their medians. */
interface Sums {
  steps: number;
  weight: number;
  value: number;
  square: number;
}

const minus = (a: Sums, b: Sums): Sums => ({
  steps: a.steps - b.steps,
  weight: a.weight - b.weight,
  value: a.value - b.value,
  square: a.square - b.square,
});
const mean = (s: Sums) => s.value / s.weight;
const scatter = (s: Sums) => (s.steps > 1 ? Math.max(0, s.square - s.value * mean(s)) : 0);

/** Compares every period with all steps before it, and returns the clearest slowdown that is large and exceeds the usual variation. */
export function findSlowdown({ ended, ran_median_seconds }: Pick<ActivityGroup, "ended" | "ran_median_seconds">): Slowdown | undefined {
  const steps = ended.flatMap((attempts, i) => (attempts > 0 ? [i] : []));
  let total: Sums = { steps: 0, weight: 0, value: 0, square: 0 };
  const prefixes = [total];
  for (const i of steps) {
    const weight = Math.min(ended[i] ?? 0, greatestWeight);
    const log = Math.log(Math.max(ran_median_seconds[i] ?? 0, 0.001));
    total = {
      steps: total.steps + 1,
      weight: total.weight + weight,
      value: total.value + weight * log,
      square: total.square + weight * log * log,
    };
    prefixes.push(total);
  }
  let best: Slowdown | undefined;
  let bestEvidence = 0;
  for (const [start, earlier] of prefixes.entries()) {
    if (earlier.weight < leastAttempts) continue;
    for (const upTo of prefixes.slice(start + 1)) {
      const period = minus(upTo, earlier);
      const change = mean(period) - mean(earlier);
      if (period.weight < leastAttempts || change < Math.log(leastFactor)) continue;
      const [before, during] = [Math.exp(mean(earlier)), Math.exp(mean(period))];
      const evidence = change ** 2 / (1 / earlier.weight + 1 / period.weight);
      const later = minus(total, upTo);
      const variance = (scatter(earlier) + scatter(period) + scatter(later)) / Math.max(1, total.steps - 2);
      if (during - before < leastSeconds || evidence < leastScore ** 2 * variance || evidence <= bestEvidence) continue;
      const ongoing = later.steps === 0 || mean(later) - mean(earlier) > change / 2;
      best = { before, during, first: steps[start] ?? 0, last: steps[ongoing ? steps.length - 1 : upTo.steps - 1] ?? 0, ongoing };
      bestEvidence = evidence;
    }
  }
  return best;
}
