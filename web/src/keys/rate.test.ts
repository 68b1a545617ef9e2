import { expect, test } from "vitest";
import { burstNote, draftOf, rateOf } from "./rate";

test("the note states the most tasks that start in one period", () => {
  const note = (tasks: string, burst: string) => burstNote(rateOf({ tasks, per: "60", burst }));
  expect(note("30", "")).toMatch(/^Up to 59 tasks can start in the first 1 min.* within 30, set the burst to 1\.$/);
  expect(note("30", "5")).toMatch(/^Up to 34 tasks/);
  expect([note("30", "1"), note("1", ""), note("", "5")]).toEqual(["", "", ""]);
});

test("a default burst follows the number of tasks, and a chosen one stays", () => {
  const raised = (burst: number) => rateOf({ ...draftOf({ tasks: 30, per_seconds: 60, burst }), tasks: "90" })?.burst;
  expect([raised(0), raised(30), raised(1)]).toEqual([0, 0, 1]);
});
