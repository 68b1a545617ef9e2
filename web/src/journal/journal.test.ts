import { afterEach, expect, test, vi } from "vitest";
import { encode } from "../format";
import type { JournalEntry, Task } from "../schema";
import { type Sources, taskEvents } from "../task/events";
import { completableSteps, expectedSignal, planRewind, remarks } from "./entries";
import { readJournal } from "./load";

afterEach(() => vi.unstubAllGlobals());

const at = (seconds: number) => new Date(1.8e12 + seconds * 1000).toISOString();
const entry = (kind: string, name: string, state: string, from = 1, to?: number) =>
  ({ kind, name, state, started_at: at(from), finished_at: to === undefined ? undefined : at(to) }) as JournalEntry;
const base = {
  interruptions: [],
  enqueued_at: at(0),
  finished_at: at(999),
  errors: [],
  retry_count: 0,
  attempt: 0,
  worker_id: "",
  reason: "",
};
const titles = (task: object, entries: JournalEntry[], more: Partial<Sources> = {}) =>
  taskEvents({ task: { ...base, ...task } as unknown as Task, entries, ...more }, 1.8e9 + 1000)
    .slice(1)
    .map((e) => e.title);
const errors = [{ at: at(5), attempt: 1, message: "boom", cause: "failed", worker_id: "" }];

test("a step's backoff is a retry, and a sleep with such a name is a sleep", () => {
  const task = { state: "scheduled", reason: "sleeping", started_at: at(10) };
  const backoff = { ...entry("sleep", "charge (retry)", "pending", 11), backoff: true };
  expect(titles({ ...task, step_retry_at: at(2000) }, [backoff])).toEqual(["Attempt 1 started", "Retrying a step"]);
  expect(titles(task, [{ ...backoff, backoff: false }])).toEqual(["Attempt 1 started", "Sleeping"]);
});

test("a run after a step's backoff is a resume, although the journal has only the latest backoff", () => {
  const failure = (seconds: number) => ({ at: at(seconds), step: "charge", message: "declined", worker_id: "" });
  const task = { state: "scheduled", reason: "sleeping", started_at: at(188), step_retry_at: at(2000) };
  const entries = [entry("step", "charge", "failed", 188), { ...entry("sleep", "charge (retry)", "pending", 189), backoff: true }];
  expect(titles({ ...task, step_errors: [failure(1), failure(189)] }, entries)).toEqual(["Resumed", "Retrying a step"]);
  expect(titles({ ...task, step_errors: [failure(189)] }, entries)).toEqual(["Attempt 1 started", "Retrying a step"]);
});

test("a suspension after a failure is neither a manual retry nor a backoff", () => {
  const task = { state: "scheduled", reason: "sleeping", attempt: 1, started_at: at(10), errors };
  expect(titles(task, [entry("sleep", "nap", "pending", 11)])).toEqual(["Attempt 1 failed", "Attempt 2 started", "Sleeping"]);
});

test("a resume is not a new attempt", () => {
  const runs = [{ token: "1", attempt: 1, firstAt: at(1), lastAt: at(2) }];
  expect(titles({ state: "completed", attempt: 1, started_at: at(60) }, [entry("signal", "ok", "done", 3, 59)], { runs })).toEqual([
    "Ran and wrote output",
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

test("the timeline repeats no entry of the journal", () => {
  const entries = ["step", "checkpoint", "sleep", "signal", "child", "race", "message"].map((kind) => entry(kind, kind, "done", 2, 3));
  expect(titles({ state: "completed", attempt: 1, started_at: at(1) }, entries)).toEqual(["Attempt 1 started", "Completed"]);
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
    laterSignals: [entries[2]],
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
  const discarding = planRewind(entries, "mail", true, true).removed.map((e) => e.name);
  expect(discarding).toEqual(["mail", "timeout", "paid", "first", "first"]);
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

test("the timeline has the errors of a step only once the step has left the journal", () => {
  const error = (step_attempt: number, message: string) => ({ at: at(step_attempt), step: "pay", step_attempt, message, worker_id: "" });
  const task = { ...base, state: "pending", step_errors: [error(118, "timeout"), error(119, "no"), error(120, "no")] } as unknown as Task;
  const failed = { ...entry("step", "pay", "failed", 120, 120), attempt: 120 };
  const events = (entries: JournalEntry[]) => taskEvents({ task, entries }, 1.8e9 + 1000).filter((e) => e.title.includes("pay"));
  expect(events([failed])).toEqual([]);
  expect(events([]).map((e) => `${e.title}, ${e.remark}: ${e.summary}`)).toEqual([
    "Step “pay” failed, 118 failed attempts: timeout",
    "Step “pay” failed, 120 failed attempts: no",
  ]);
  expect(remarks(failed, [], true)).toEqual(["attempt 120 failed, and it will be retried"]);
});

test("a step can be completed while it waits for its retry, or while no work can depend on its failure", () => {
  const can = (failure: Partial<JournalEntry>, later: JournalEntry[] = [], state = "dead_letter") =>
    completableSteps({ state } as Task, numbered([{ ...entry("step", "pay", "failed"), ...failure }, ...later])).size === 1;
  const ship = entry("step", "ship", "done");
  const backoff = { ...entry("sleep", "pay (retry)", "pending"), backoff: true };
  expect(can({ confirmed: true }, [backoff, ship], "scheduled")).toBe(true);
  expect(can({ provisional: true, run: true }, [{ ...backoff, state: "cancelled" }])).toBe(false);
  expect(can({ confirmed: true }, [{ ...backoff, backoff: false }])).toBe(false);
  expect(can({ provisional: true, run: true }, [ship])).toBe(true);
  expect(can({ provisional: true })).toBe(true);
  expect(can({ provisional: true }, [ship])).toBe(false);
  expect(can({})).toBe(true);
  expect(can({}, [ship])).toBe(false);
  expect(can({ confirmed: true })).toBe(false);
  expect(can({ state: "done" })).toBe(false);
  expect(can({ kind: "child", provisional: true })).toBe(false);
  expect(["running", "completed", "cancelled"].map((state) => can({ provisional: true }, [], state))).toEqual([false, false, false]);
});
