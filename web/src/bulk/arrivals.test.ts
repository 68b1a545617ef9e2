import { expect, test } from "vitest";
import { withArrivals, withoutArrivals } from "./arrivals";

const time = "2030-01-31T08:00:00.000123Z";

test("a task arrives in a state when it changes, and in a list of all states when it is enqueued", () => {
  expect(withoutArrivals({ states: ["dead_letter"] }, time).where).toBe(`changed_at <= timestamp("${time}")`);
  expect(withoutArrivals({ states: [], where: "a || b" }, time).where).toBe(`(a || b) && (enqueued_at <= timestamp("${time}"))`);
});

test.each(["", "a || b", "(a) && (b)", "a // a comment", `changed_at <= timestamp("${time}")`])("the filter %j is recovered", (where) => {
  expect(withArrivals(withoutArrivals({ where }, time).where ?? "")).toBe(where);
});
