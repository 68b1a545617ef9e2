import { expect, test } from "vitest";
import { splitCutoff, withoutArrivals } from "./arrivals";

const time = "2030-01-31T08:00:00.000123Z";

test("a task arrives in a state when it changes, and in a list of all states when it is enqueued", () => {
  expect(withoutArrivals({ states: ["dead_letter"] }, time).where).toBe(`changed_at <= timestamp("${time}")`);
  expect(withoutArrivals({ states: [], where: "a || b" }, time).where).toBe(`(a || b) && (enqueued_at <= timestamp("${time}"))`);
});

test.each(["", "a || b", "(a) && (b)", "a // a comment", `changed_at <= timestamp("${time}")`])("the filter %j is recovered", (where) => {
  expect(splitCutoff(withoutArrivals({ where }, time).where ?? "")).toEqual({ where, cutoff: time });
});

test.each([`a || enqueued_at <= timestamp("${time}")`, `enqueued_at <= timestamp("soon")`])("the filter %j has no cutoff", (where) => {
  expect(splitCutoff(where)).toEqual({ where });
});
