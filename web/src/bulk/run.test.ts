import { expect, test } from "vitest";
import { Failure } from "../http";
import type { Task } from "../schema";
import { seeded } from "../testing";
import { BulkRun, type Step } from "./run";

const never = new AbortController().signal;
const ignore = () => {};
const task = (n: number) => ({ id: String(n) }) as Task;
const pass = async (tasks: Task[]) => tasks;
const pace = (parallel: number, checked = parallel) => ({ parallel, checked });

test("whatever fails, each task is changed once and the count never claims more or less than is known", async () => {
  const random = seeded(5);
  for (let round = 0; round < 200; round++) {
    const applied = Array.from({ length: 1 + random(12) }, () => new Set<string>());
    const steps = applied.map(
      (requests, n): Step => ({
        tasks: [task(n)],
        async send(_, id) {
          const fate = random(6);
          if (fate === 0) throw new Failure("refused", 403, "");
          if (fate !== 1) requests.add(id);
          if (fate <= 2) throw new Failure("no leader", 503, "");
          return { results: [{}] };
        },
      }),
    );
    const run = new BulkRun("Moved", steps.length, steps, pass);
    while (!run.finished) {
      await run.proceed(pace(1 + random(4)), never, ignore).catch(ignore);
      const changed = applied.filter((requests) => requests.size > 0).length;
      const doubtful = Number(/Another (\d+)/.exec(run.summary())?.[1] ?? 0);
      expect(changed).toBeGreaterThanOrEqual(run.changed);
      expect(changed).toBeLessThanOrEqual(run.changed + doubtful);
    }
    expect(applied.map((requests) => requests.size)).toEqual(applied.map(() => 1));
    expect(run.changed).toBe(steps.length);
  }
});

test("a run that is stopped counts the requests in flight, and sends no more", async () => {
  const stop = new AbortController();
  const send = async () => {
    stop.abort();
    return { results: [{}] };
  };
  const run = new BulkRun(
    "Moved",
    5,
    Array.from({ length: 5 }, (_, n) => ({ tasks: [task(n)], send })),
    pass,
  );
  await run.proceed(pace(2), stop.signal, ignore);
  expect(run.summary()).toBe("Moved 2 of 5 tasks.");
});

test("a change that was refused is not reported as a success", async () => {
  const results = [{ error: { code: 9, message: "it is running", reason: "" } }];
  const run = new BulkRun("Deleted", 1, [{ tasks: [task(1)], send: async () => ({ results }) }], pass);
  await run.proceed(pace(1), never, ignore);
  expect([run.hasEffect, run.summary()]).toEqual([false, "No task was changed: it is running."]);
});

test("a run that continues checks the remaining tasks again, but repeats a request in doubt as it was", async () => {
  const matching = new Set(["1", "2", "3", "4"]);
  const requests: string[] = [];
  const send: Step["send"] = async (tasks) => {
    if (requests.push(tasks.map((t) => t.id).join()) === 1) throw new Failure("no leader", 503, "");
    return { results: tasks.map(() => ({})) };
  };
  const steps = [
    { tasks: [0, 1, 2].map(task), send },
    { tasks: [3, 4].map(task), send },
  ];
  const run = new BulkRun("Moved", 5, steps, async (tasks) => tasks.filter((t) => matching.has(t.id)));
  await run.proceed(pace(1, 2), never, ignore).catch(ignore);
  expect(run.summary()).toBe("Moved 0 of 5 tasks. Another 2 may have been changed.");
  for (const id of ["1", "2", "3"]) matching.delete(id);
  await run.proceed(pace(1, 2), never, ignore);
  expect(requests).toEqual(["1,2", "1,2", "4"]);
  expect(run.summary()).toContain("Moved 3 tasks. 2 tasks were skipped");
});
