import { expect, test } from "vitest";
import { findPeak, units } from "./chart-scale";

const seconds: Record<string, number> = { ms: 0.001, s: 1, min: 60, h: 3600, d: 86400 };
const parse = (label: string) =>
  [...label.matchAll(/([\d.]+) (\w+)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * (seconds[unit ?? ""] ?? 0), 0);

test("labels of a duration axis are exact", () => {
  for (const tick of units.seconds.ticks) {
    for (let value = tick; value <= 5 * tick; value += tick) expect(parse(units.seconds.format(value))).toBeCloseTo(value, 6);
  }
});

test("the peak is the highest value of any line", () => {
  const lines = [{ values: [9, 0, null, 4, 0] }, { values: [0, 5, null, 4, 0] }];
  expect(findPeak(lines, 1, 4)).toEqual({ index: 1, line: 1 });
  expect(findPeak(lines, 2, 4)).toEqual({ index: 3, line: 0 });
  expect(findPeak(lines, 4, 4)).toBeUndefined();
});
