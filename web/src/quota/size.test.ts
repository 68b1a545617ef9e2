import { expect, test } from "vitest";
import { parseSize, sizeText } from "./size";

test("sizes have the units of the command line", () => {
  const texts = ["", "12 B", "256 MiB", "1.5Gi", "10gb", "0.0001 KiB"];
  expect(texts.map(parseSize)).toEqual(["0", "12", "268435456", "1610612736", "10000000000", "1"]);
  for (const text of ["256", "64M", "-1", "1.5", "MiB", "1e3", "99999999 TiB"]) expect(parseSize(text), text).toBeUndefined();
});

test("a formatted size parses to the same value", () => {
  for (let i = 0n, seed = 1n; i < 640n; i++) {
    seed = BigInt.asUintN(64, seed * 6364136223846793005n + 1442695040888963407n);
    const value = String(BigInt.asUintN(64, (seed >> (i % 61n)) << (i % 47n)));
    expect(parseSize(sizeText(value))).toBe(value);
  }
});
