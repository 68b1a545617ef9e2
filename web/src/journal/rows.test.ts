import { expect, test } from "vitest";
import type { JournalEntry, Task, TaskError } from "../schema";
import { position, timeAxis } from "../ui/time-axis";
import type { Bar } from "../ui/waterfall";
import { failureCount, journalRows, overview, rowBars, taskBars } from "./rows";

const epoch = 1.8e9;
const now = epoch + 100;
const at = (seconds: number) => new Date((epoch + seconds) * 1000).toISOString();
const entry = (kind: string, state: string, from: number, to?: number, more: Partial<JournalEntry> = {}) =>
  ({ kind, name: "pay", state, started_at: at(from), finished_at: to === undefined ? undefined : at(to), ...more }) as JournalEntry;
const failure = (seconds: number, step_attempt: number, step = "pay") => ({ at: at(seconds), step, step_attempt }) as TaskError;
const live = { state: "scheduled", enqueued_at: at(0), errors: [] } as unknown as Task;

const describe = (b: Bar) => `${b.from - epoch}-${b.to - epoch} ${b.tone}${b.work ? " work" : ""}${b.planned ? " planned" : ""}`;
const drawn = (entries: JournalEntry[], errors: TaskError[] = [], task = live) =>
  journalRows(entries, errors).map((row) => rowBars(row, task, now).map(describe));

test.each([
  ["a step", entry("step", "done", 1, 3), ["1-3 done work"]],
  ["a failed step", entry("step", "failed", 1, 3), ["1-3 failed work"]],
  ["a supplied result", entry("step", "done", 3, 3, { supplied: true }), ["3-3 done"]],
  ["a checkpoint", entry("checkpoint", "done", 3, 3), ["3-3 done"]],
  ["an unfinished child", entry("child", "pending", 1), ["1-100 pending work"]],
  ["a sleep", entry("sleep", "pending", 1, undefined, { deadline: at(500) }), ["1-100 scheduled", "100-500 scheduled planned"]],
  ["a cancelled sleep", entry("sleep", "cancelled", 1, 2, { deadline: at(500) }), ["1-2 cancelled"]],
  ["a wait", entry("signal", "pending", 1, undefined, { deadline: at(500) }), ["1-100 pending"]],
  ["a wait that timed out", entry("signal", "timed_out", 1, 9), ["1-9 timed_out"]],
  ["a wait that began after the browser's present", entry("signal", "pending", 105), ["105-105 pending"]],
  ["a step without a recorded start", entry("step", "done", 0, 3, { started_at: undefined }), ["3-3 done"]],
  ["a step without a recorded end", entry("step", "done", 1), ["1-1 done"]],
  ["a step without times", entry("step", "done", 0, undefined, { started_at: undefined }), []],
])("the bars of %s", (_, e, bars) => expect(drawn([e])).toEqual([bars]));

test("a finished task no longer sleeps", () => {
  const cancelled = { ...live, state: "cancelled", finished_at: at(9) } as Task;
  expect(drawn([entry("sleep", "pending", 1, undefined, { deadline: at(500) })], [], cancelled)).toEqual([["1-9 scheduled"]]);
});

test("a step's row has its backoff and its earlier failures, which are instants", () => {
  const backoff = entry("sleep", "pending", 7, undefined, { name: "pay (retry)", backoff: true, deadline: at(200) });
  const errors = [failure(2, 1), failure(3, 1, "ship"), failure(8, 2)];
  expect(drawn([backoff, entry("step", "failed", 6, 8), entry("signal", "done", 4, 5)], errors)).toEqual([
    ["8-100 scheduled", "100-200 scheduled planned", "6-8 failed work", "2-2 failed"],
    ["4-5 pending"],
  ]);
});

test("a backoff without its step, and a sleep that is only named like one, have their own rows", () => {
  const backoff = entry("sleep", "done", 1, 2, { name: "pay (retry)", backoff: true });
  expect(journalRows([backoff])).toHaveLength(1);
  expect(journalRows([{ ...backoff, backoff: false }, entry("step", "done", 2, 3)])).toHaveLength(2);
});

test("failures whose errors are no longer kept are counted, but not drawn", () => {
  const entries = [entry("step", "done", 50, 51)];
  expect(journalRows(entries, [failure(40, 120)]).map(failureCount)).toEqual([120]);
  expect(drawn(entries, [failure(40, 120)])).toEqual([["50-51 done work", "40-40 failed"]]);
});

test("the task lasts from its enqueue to its end, and has its own failed attempts", () => {
  expect(taskBars(live, now).map(describe)).toEqual(["0-100 blocked"]);
  const ended = { ...live, finished_at: at(6), errors: [{ at: at(2), attempt: 1 }] } as Task;
  expect(taskBars(ended, now).map(describe)).toEqual(["0-6 blocked", "2-2 failed"]);
});

test("the overview shows where a page lies in the task, to scale", () => {
  const { axis, bars } = overview(taskBars(live, now), timeAxis([{ from: epoch + 90, to: epoch + 91, work: true }]));
  expect(bars.map(describe)).toEqual(["0-100 blocked", "90-91 running work"]);
  expect(position(axis, epoch + 90)).toBeCloseTo(0.9);
});
