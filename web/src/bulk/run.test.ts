import { expect, test } from "vitest";
import { Failure } from "../http";
import { seeded } from "../testing";
import { BulkRun, type Step } from "./run";

const never = new AbortController().signal;
const ignore = () => {};

test("whatever fails, each task is changed once and the count never claims more or less than is known", async () => {
  const random = seeded(5);
  for (let round = 0; round < 200; round++) {
    const applied = Array.from({ length: 1 + random(12) }, () => new Set<string>());
    const steps = applied.map(
      (requests): Step => ({
        tasks: 1,
        async send(id) {
          const fate = random(6);
          if (fate === 0) throw new Failure("refused", 403, "");
          if (fate !== 1) requests.add(id);
          if (fate <= 2) throw new Failure("no leader", 503, "");
          return { results: [{}] };
        },
      }),
    );
    const run = new BulkRun("Moved", steps.length, steps);
    while (!run.finished) {
      await run.proceed(1 + random(4), never, ignore).catch(ignore);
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
    Array.from({ length: 5 }, () => ({ tasks: 1, send })),
  );
  await run.proceed(2, stop.signal, ignore);
  expect(run.summary()).toBe("Moved 2 of 5 tasks.");
});

test("a change that was refused is not reported as a success", async () => {
  const results = [{ error: { code: 9, message: "it is running", reason: "" } }];
  const run = new BulkRun("Deleted", 1, [{ tasks: 1, send: async () => ({ results }) }]);
  await run.proceed(1, never, ignore);
  expect([run.hasEffect, run.summary()]).toEqual([false, "No task was changed: it is running."]);
});
