import { expect, test } from "vitest";
import { formatRates } from "./format";

test("rates that are shown together have the same unit", () => {
  expect(formatRates([57.5, 147])).toEqual(["58/s", "147/s"]);
  expect(formatRates([0.5, 147])).toEqual(["0.5/s", "147/s"]);
  expect(formatRates([2, 0.5])).toEqual(["120/min", "30/min"]);
  expect(formatRates([undefined, 0])).toEqual(["–", "0/min"]);
});
