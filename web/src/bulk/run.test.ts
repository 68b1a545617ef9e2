import { expect, test } from "vitest";
import { Failure } from "../http";
import type { Task } from "../schema";
import { seeded } from "../testing";
import { BulkRun, inChunks, type Plan } from "./run";

const never = new AbortController().signal;
const ignore = () => {};
const tasks = (n: number) => Array.from({ length: n }, (_, i) => ({ id: String(i) }) as Task);
const moving = (chunks: Task[][], send: Plan["send"], check: Plan["check"] = async (chunk) => chunk) =>
  new BulkRun({ done: "Moved", chunks, check, send });

test("requests are bounded by count and size", () => {
  expect(inChunks(Array(1001).fill(0)).map((c) => c.length)).toEqual([500, 500, 1]);
  expect(inChunks([600_000, 600_000, 1, 2_000_000], 500, (n) => n).map((c) => c.length)).toEqual([1, 2, 1]);
});

test("whatever fails, each task is changed once and the count never claims more or less than is known", async () => {
  const random = seeded(5);
  for (let round = 0; round < 200; round++) {
    const all = tasks(1 + random(12));
    const applied = new Map(all.map((t) => [t.id, new Set<string>()]));
    const run = moving(inChunks(all, 1 + random(4)), async (chunk, request) => {
      const fate = random(6);
      if (fate === 0) throw new Failure("refused", 403, "");
      if (fate !== 1) for (const t of chunk) applied.get(t.id)?.add(request);
      if (fate <= 2) throw new Failure("no leader", 503, "");
      return { results: chunk.map(() => ({})) };
    });
    while (!run.finished) {
      await run.proceed(never, ignore).catch(ignore);
      const changed = [...applied.values()].filter((requests) => requests.size > 0).length;
      const doubtful = Number(/(\d+) of the rest/.exec(run.summary())?.[1] ?? 0);
      expect(changed).toBeGreaterThanOrEqual(run.changed);
      expect(changed).toBeLessThanOrEqual(run.changed + doubtful);
    }
    expect([...applied.values()].map((requests) => requests.size)).toEqual(all.map(() => 1));
    expect(run.changed).toBe(all.length);
  }
});

test("a run that is stopped counts the request in flight, and sends no more", async () => {
  const stop = new AbortController();
  const run = moving(inChunks(tasks(5), 2), async () => {
    stop.abort();
    return { results: [{}, {}] };
  });
  await run.proceed(stop.signal, ignore);
  expect(run.summary()).toBe("Moved 2 of 5 tasks.");
});

test("a change that was refused is not reported as a success", async () => {
  const results = [{ error: { code: 9, message: "it is running", reason: "" } }];
  const run = moving([tasks(1)], async () => ({ results }));
  await run.proceed(never, ignore);
  expect([run.hasEffect, run.summary()]).toEqual([false, "No task was changed: it is running."]);
});

test("a run that continues checks the remaining tasks again, but repeats a request in doubt as it was", async () => {
  const matching = new Set(["1", "2", "3", "4"]);
  const requests: string[] = [];
  const send: Plan["send"] = async (chunk) => {
    if (requests.push(chunk.map((t) => t.id).join()) === 1) throw new Failure("no leader", 503, "");
    return { results: chunk.map(() => ({})) };
  };
  const run = moving(inChunks(tasks(5), 3), send, async (chunk) => chunk.filter((t) => matching.has(t.id)));
  await run.proceed(never, ignore).catch(ignore);
  expect(run.summary()).toBe("Moved 0 of 5 tasks. 2 of the rest may have been changed.");
  for (const id of ["1", "2", "3"]) matching.delete(id);
  await run.proceed(never, ignore);
  expect(requests).toEqual(["1,2", "1,2", "4"]);
  expect(run.summary()).toContain("Moved 3 tasks. 2 tasks were skipped");
});
