// The axes of charts, and the search for their peaks.

import { compact, duration } from "../format";

const decades = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, i) => [1, 2, 5].map((n) => Number(`${n}e${from + i}`))).flat();

const sixtieths = [1, 2, 5, 10, 15, 30];
const longIntervals = [...sixtieths.map((n) => n * 60), ...[1, 2, 3, 6, 12, 24, 48].map((n) => n * 3600)];

/** The distances between labels of the time axis, in seconds. */
export const timeTicks = longIntervals;

/** For each unit, the distances between labels of the value axis, and a format that shows their multiples exactly. */
export const units = {
  count: { ticks: decades(0, 11), format: compact, least: 1 },
  rate: { ticks: decades(-1, 11), format: compact, least: 1 },
  seconds: {
    ticks: [...decades(-3, -1), ...sixtieths, ...longIntervals, ...decades(1, 2).map((n) => n * 43200)],
    format: duration,
    least: 0.002,
  },
};

export interface Peak {
  index: number;
  line: number;
}

/** Finds the highest positive value between two indexes, inclusive. Of equal values it returns the first line's latest. */
export function findPeak(lines: { values: (number | null)[] }[], first: number, last: number): Peak | undefined {
  let peak: Peak | undefined;
  let highest = 0;
  for (const [line, { values }] of lines.entries()) {
    for (let index = last; index >= first; index--) {
      const value = values[index] ?? 0;
      if (value > highest) [peak, highest] = [{ index, line }, value];
    }
  }
  return peak;
}
