import { expect, test } from "vitest";
import { brief, formatRates, shellWord } from "./format";

test("rates that are shown together have the same unit", () => {
  expect(formatRates([57.5, 147])).toEqual(["58/s", "147/s"]);
  expect(formatRates([0.5, 147])).toEqual(["0.5/s", "147/s"]);
  expect(formatRates([2, 0.5])).toEqual(["120/min", "30/min"]);
  expect(formatRates([undefined, 0])).toEqual(["–", "0/min"]);
});

test("a brief duration is rounded, and is never off by more than a quarter", () => {
  expect([59.7, 90, 3599, 5400, 86400, 2 * 86400 + 23.8 * 3600].map(brief)).toEqual(["1 min", "90 s", "1 h", "90 min", "1 d", "3 d"]);
  const sizes: Record<string, number> = { s: 1, min: 60, h: 3600, d: 86400 };
  for (let seconds = 10; seconds < 1e7; seconds *= 1.01) {
    const [n, unit = ""] = brief(seconds).split(" ");
    expect(Math.abs((Number(n) * (sizes[unit] ?? 0)) / seconds - 1)).toBeLessThan(0.25);
  }
});

test.each([
  ["mail.eu-1", "mail.eu-1"],
  ["", "''"],
  ["it's $(id)", "'it'\\''s $(id)'"],
])("a shell reads %j as one word", (text, word) => expect(shellWord(text)).toBe(word));
