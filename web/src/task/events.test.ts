import { expect, test } from "vitest";
import type { AuditRecord, Task } from "../schema";
import { type Sources, taskEvents } from "./events";

const at = (seconds: number) => new Date(1.8e12 + seconds * 1000).toISOString();
const error = (seconds: number, attempt: number, message = "boom", cause = "failed") => ({
  at: at(seconds),
  attempt,
  message,
  cause,
  worker_id: "",
});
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
const titles = (task: Partial<Task>, more: Partial<Sources> = {}) =>
  taskEvents({ task: { ...base, ...task } as Task, ...more }, 1.8e9 + 1000)
    .slice(1)
    .map((e) => e.title);

const twice: Partial<Task> = {
  state: "dead_letter",
  reason: "attempts_exhausted",
  attempt: 3,
  started_at: at(59),
  finished_at: at(60),
  errors: [error(10, 1), error(20, 2), error(30, 3), error(40, 1), error(50, 2), error(60, 3, "other")],
};

test("equal attempts are folded, and a manual retry separates the rounds", () => {
  expect(titles(twice)).toEqual([
    "Attempts 1–3 failed",
    "Retried manually",
    "Attempts 1–2 failed",
    "Attempt 3 failed",
    "Dead-lettered: all attempts failed",
  ]);
});

test("the audit log says who retried", () => {
  const changes = [{ at: at(35), action: "correct tasks", who: "ada", target: "task A", changed: 1, error: "" } as AuditRecord];
  expect(titles(twice, { changes }).slice(0, 3)).toEqual(["Attempts 1–3 failed", "Edited and retried by ada", "Attempts 1–2 failed"]);
});

test("a change to a dead letter follows its death", () => {
  const changes = [{ at: at(70), action: "move tasks", who: "ada", target: "task A", changed: 1 } as AuditRecord];
  expect(titles(twice, { changes }).slice(-3)).toEqual(["Attempt 3 failed", "Dead-lettered: all attempts failed", "Moved by ada"]);
});

test("a retry of a finished task follows its end, and leads to the new task", () => {
  const changes = [5, 44].map((s) => ({ at: at(s), action: "retry from step", who: "", target: "task A", changed: 1 }) as AuditRecord);
  const task = { ...base, state: "completed", attempt: 1, started_at: at(30), finished_at: at(40) } as unknown as Task;
  expect(taskEvents({ task, changes }, 1.8e9 + 1000).map((e) => [e.title, e.repeats])).toEqual([
    ["Enqueued", undefined],
    ["Retried from a step", undefined],
    ["Attempt 1 started", undefined],
    ["Completed", undefined],
    ["Retried from a step", true],
  ]);
});

test("the records of one bulk edit are one event, which says whether tasks were refused", () => {
  const target = "task A, task B, task C, and 297 more, from queue billing, ids:AQI";
  const remarks = (...counts: number[]) => {
    const changes = counts.map((changed) => ({ at: at(35), action: "edit tasks", who: "ada", target, changed }) as AuditRecord);
    const events = taskEvents({ task: { ...base, ...twice } as Task, changes }, 1.8e9 + 1000);
    return events.filter((e) => e.title === "Edited by ada").map((e) => e.remark);
  };
  expect(remarks(200, 100)).toEqual(["one of 300 tasks"]);
  expect(remarks(299)).toEqual(["the request changed 299 of its 300 tasks"]);
  expect(remarks(300, 300)).toHaveLength(2);
});

test("a retry shows before the task has started again, but a backoff is no retry", () => {
  const failed = { errors: [error(10, 1)], started_at: at(9) };
  expect(titles({ ...failed, state: "pending", attempt: 0 })).toContain("Retried manually");
  expect(titles({ ...failed, state: "scheduled", attempt: 1 })).toEqual(["Attempt 1 failed", "Next attempt"]);
});

test("a lost worker is no manual retry", () => {
  const errors = [error(10, 1, "", "worker_lost")];
  expect(titles({ errors, state: "completed", attempt: 1, started_at: at(20) })).toEqual([
    "Attempt 1 lost its worker",
    "Attempt 1 started",
    "Completed",
  ]);
});

test("a run that was interrupted by a restart is shown", () => {
  const runs = [
    { token: "1", attempt: 1, firstAt: at(1), lastAt: at(900) },
    { token: "2", attempt: 1, firstAt: at(961), lastAt: at(999) },
  ];
  for (const known of [runs, runs.slice(0, 1)])
    expect(titles({ state: "running", attempt: 1, started_at: at(960) }, { runs: known })).toEqual([
      "Attempt 1 ran",
      "Attempt 1 started",
      "Running for 40 s",
    ]);
});

test("an interrupted run is shown once, with or without output", () => {
  const interruptions = [{ started_at: at(1), ended_at: at(900), attempt: 1, worker_id: "w1" }];
  for (const runs of [[], [{ token: "1", attempt: 1, firstAt: at(2), lastAt: at(890) }]]) {
    const again = titles({ state: "running", attempt: 1, started_at: at(960), interruptions }, { runs });
    expect(again).toEqual(["Attempt 1 ran on w1", "Attempt 1 started", "Running for 40 s"]);
    const waiting = titles({ state: "pending", started_at: at(1), interruptions }, { runs });
    expect(waiting).toEqual(["Attempt 1 ran on w1", "Waiting for a worker"]);
  }
});

test("a task that was requeued and then cancelled has no attempt 0, and did not run until the cancellation", () => {
  const events = (more: Partial<Task>) => {
    const task = { ...base, state: "cancelled", started_at: at(30), finished_at: at(40), ...more } as Task;
    return taskEvents({ task }, 1.8e9 + 1000).flatMap((e) => (e.tone === "cancelled" ? [e.remark] : [e.title]));
  };
  expect(events({})).toEqual(["Enqueued", "Attempt 1 started", undefined]);
  expect(events({ attempt: 2, errors: [error(10, 2)] }).slice(2)).toEqual(["Attempt 3 started", undefined]);
  expect(events({ attempt: 1, errors: [error(10, 1)] }).slice(2)).toEqual(["Started", undefined]);
  expect(events({ attempt: 1 })).toEqual(["Enqueued", "Attempt 1 started", "ran for 10 s"]);
});

test("an error says that its text is encrypted, and never shows the ciphertext", () => {
  const errors = [{ ...error(10, 1, "KeyError"), detail: "AAEC" }];
  const task = { ...base, state: "scheduled", attempt: 1, errors } as unknown as Task;
  const { summary, text } = taskEvents({ task }, 1.8e9 + 1000)[1] ?? {};
  expect(summary).toBe("KeyError");
  expect(text).toMatch(/^KeyError\s+The full text is encrypted/);
  expect(text).not.toContain("AAEC");
});

test("a cancellation says why", () => {
  expect(titles({ state: "cancelled", reason: "replaced" })).toEqual(["Cancelled: replaced by another task"]);
});

test("output that was written at one instant has no duration", () => {
  const task = { ...base, state: "running", attempt: 1, started_at: at(960) } as Partial<Task> as Task;
  const runs = [{ token: "1", attempt: 1, firstAt: at(1), lastAt: at(1) }];
  expect(taskEvents({ task, runs }, 1.8e9 + 1000)[1]?.remark).toBe("wrote output, then returned to the queue");
});
