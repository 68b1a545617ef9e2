import { afterEach, expect, test, vi } from "vitest";
import { encode } from "../format";
import type { JournalEntry, Task } from "../schema";
import { type Sources, taskEvents } from "../task/events";
import { expectedSignal, planRewind, remarks } from "./entries";
import { journalEvents } from "./events";
import { readJournal } from "./load";

afterEach(() => vi.unstubAllGlobals());

const at = (seconds: number) => new Date(1.8e12 + seconds * 1000).toISOString();
const entry = (kind: string, name: string, state: string, from = 1, to?: number) =>
  ({ kind, name, state, started_at: at(from), finished_at: to === undefined ? undefined : at(to) }) as JournalEntry;
const base = { enqueued_at: at(0), errors: [], retry_count: 0, attempt: 0, worker_id: "", reason: "" };
const titles = (task: object, entries: JournalEntry[], more: Partial<Sources> = {}) =>
  taskEvents({ task: { ...base, ...task } as unknown as Task, entries, ...more }, 1.8e9 + 1000)
    .slice(1)
    .map((e) => e.title);
const errors = [{ at: at(5), attempt: 1, message: "boom", cause: "failed", worker_id: "" }];

test("a step's backoff is a retry, and a sleep with such a name is a sleep", () => {
  const task = { state: "scheduled", reason: "sleeping", started_at: at(10) };
  const backoff = entry("sleep", "charge (retry)", "pending", 11);
  expect(titles({ ...task, step_retry_at: at(2000) }, [backoff])).toEqual(["Attempt 1 started", "Retrying a step"]);
  const sleep = { ...backoff, backoff: false };
  expect(titles(task, [sleep])).toEqual(["Attempt 1 started", "Sleep “charge (retry)” started", "Sleeping"]);
});

test("a suspension after a failure is neither a manual retry nor a backoff", () => {
  const task = { state: "scheduled", reason: "sleeping", attempt: 1, started_at: at(10), errors };
  expect(titles(task, [entry("sleep", "nap", "pending", 11)])).toEqual([
    "Attempt 1 failed",
    "Attempt 2 started",
    "Sleep “nap” started",
    "Sleeping",
  ]);
});

test("a resume is not a new attempt", () => {
  const runs = [{ token: "1", attempt: 1, firstAt: at(1), lastAt: at(2) }];
  expect(titles({ state: "completed", attempt: 1, started_at: at(60) }, [entry("signal", "ok", "done", 3, 59)], { runs })).toEqual([
    "Ran",
    "Wait for signal “ok” started",
    "Signal “ok” received",
    "Resumed",
    "Completed",
  ]);
});

test("a retry after a failure, or a first start after an early signal, is not a resume", () => {
  const running = { state: "running", started_at: at(10) };
  expect(titles({ ...running, attempt: 2, errors }, [entry("sleep", "nap", "done", 1, 3)])).toContain("Attempt 2 started");
  expect(titles({ ...running, attempt: 1 }, [entry("signal", "ok", "done", 2, 2)])).toContain("Attempt 1 started");
});

test("a task that was cancelled while suspended has no attempt 0", () => {
  expect(titles({ state: "cancelled", started_at: at(1) }, [entry("sleep", "nap", "pending", 2)])[0]).toBe("Started");
});

test("long journals make short timelines", () => {
  const many = (kind: string) => Array.from({ length: 10_000 }, (_, i) => entry(kind, `n${i}`, i === 7 ? "failed" : "done", i, i + 1));
  expect(journalEvents(many("child"))).toMatchObject([{ title: "Spawned 10,000 children" }, { at: at(10_000), remark: "1 failed" }]);
  const steps = journalEvents(many("step")).map((e) => e.title);
  expect([steps.length, steps[0], steps.at(-1)]).toEqual([30, "9,971 earlier step events", "Step “n9999” completed"]);
});

test("a retry starts at the first entry with the name, and keeps other signals that have arrived", () => {
  const entries = [
    entry("step", "quote", "done"),
    entry("step", "pay", "done"),
    entry("signal", "approval", "done"),
    entry("signal", "pay", "done"),
    entry("child", "mail", "pending"),
    entry("signal", "receipt", "pending"),
  ].map((e, i) => ({ ...e, position: i === 2 ? 7 : i + 1 }));
  expect(planRewind(entries, "approval").removed).toEqual([entries[2]]);
  expect(planRewind(entries, "pay")).toEqual({
    removed: [1, 3, 4, 5].map((i) => entries[i]),
    keptSignals: [entries[2]],
    unfinishedChildren: 1,
    retriesChild: false,
  });
  expect(expectedSignal(entries)).toBe("receipt");
  expect(expectedSignal([...entries, { ...entry("signal", "now", "pending"), awaited: true }])).toBe("now");
});

test("all pages are read", async () => {
  vi.stubGlobal("fetch", async (url: string) => {
    const after = Number(/after=(\d+)/.exec(url)?.[1] ?? 0);
    return new Response(JSON.stringify({ journal: { entries: [{ number: after + 2 }], more: after < 4 } }));
  });
  expect((await readJournal("id")).map((e) => e.number)).toEqual([2, 4, 6]);
});

const numbered = (entries: Partial<JournalEntry>[]) => entries.map((e, i) => ({ ...e, number: i + 1, position: i + 1 }) as JournalEntry);

test("a retry of one step keeps later steps and messages, and a race takes its losers along", () => {
  const entries = numbered([
    entry("child", "mail", "failed"),
    entry("sleep", "timeout", "cancelled"),
    entry("signal", "paid", "done"),
    { ...entry("race", "first", "done"), candidates: [2, 3], value: encode('{"kind":"signal","name":"paid"}') },
    entry("step", "ship", "done"),
    entry("message", "first", "done"),
  ]).map((e) => ({ ...e, child_id: e.kind === "child" ? "C" : "" }));
  const names = (name: string, only: boolean) => planRewind(entries, name, only).removed.map((e) => e.name);
  expect(names("first", true)).toEqual(["timeout", "first"]);
  expect(names("first", false)).toEqual(["timeout", "first", "ship"]);
  expect(planRewind(entries, "mail", true)).toMatchObject({ retriesChild: true, unfinishedChildren: 0 });
  expect(remarks(entries[3] as JournalEntry, entries)).toEqual(["between “timeout”, “paid”", "won by “paid”"]);
});

test("a failure says whether a retry undoes it", () => {
  const say = (more: Partial<JournalEntry>) => remarks({ ...entry("step", "pay", "failed"), ...more }, []).join();
  expect(say({})).toBe("");
  expect(say({ confirmed: true })).toMatch(/stands/);
  expect(say({ provisional: true, by_operator: true })).toMatch(/provisional: an operator's retry/);
  expect(say({ provisional: true, reopened: true })).toMatch(/^reopened/);
});

test("a step that is being retried shows its error and its count", () => {
  const error = (step_attempt: number, message: string) => ({ at: at(step_attempt), step: "pay", step_attempt, message, worker_id: "" });
  const task = { ...base, state: "pending", step_errors: [error(118, "timeout"), error(119, "no"), error(120, "no")] };
  const failed = { ...entry("step", "pay", "failed", 120, 120), attempt: 120 };
  const events = taskEvents({ task: task as unknown as Task, entries: [failed] }, 1.8e9 + 1000).filter((e) => e.title.includes("pay"));
  expect(events.map((e) => `${e.title}, ${e.remark}: ${e.summary}`)).toEqual([
    "Step “pay” failed, 118 failed attempts: timeout",
    "Step “pay” failed, 120 failed attempts: no",
  ]);
  expect(remarks(failed, [])).toEqual(["attempt 120 failed, and it will be retried"]);
});
