// A call that waits never settles, and its abandoned handler leaves nothing behind.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { getEventListeners } from "node:events";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { sandboxed, steps, task } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { serverForFile } from "./server.ts";
import handler, { calls, type } from "./step-suspension-handler.ts";

const { client } = await serverForFile();

const sandbox = sandboxed(type, new URL("./step-suspension-handler.ts", import.meta.url));

async function onServer(tasks: typeof handler, name: string): Promise<unknown> {
  const { id } = await client.enqueue(type, { name, run: randomUUID() });
  const worker = client.worker(tasks, { concurrency: 1, stopOn: [] });
  void worker.run();
  await until(() => worker.stats.suspended === 1);
  await (name === "sleep" ? client.reschedule(id, { delay: 0 }) : client.retry(id));
  return client.result(id).finally(() => worker.stop());
}

const runners: Record<string, (name: string) => Promise<unknown>> = {
  "a worker": (name) => onServer(handler, name),
  "a sandbox": (name) => onServer(sandbox, name),
  runTask: async (name) => (await runTask(handler, { name, run: randomUUID() })).result,
  TestClient: async (name) => {
    const double = new TestClient();
    await double.enqueue(type, { name, run: randomUUID() });
    return (await double.run(handler, { scheduled: true }))[0]?.result;
  },
};

describe("a call that waits", { timeout: 120_000 }, () => {
  for (const [where, run] of Object.entries(runners)) {
    it(`is seen by no catch, finally or allSettled in ${where}`, async () => {
      for (const name of Object.keys(calls))
        assert.deepEqual(await run(name), ["finally", "fulfilled,fulfilled"], name);
    });
  }

  it("leaves no slot, timer, listener or handler behind", async (t) => {
    setFlagsFromString("--expose-gc");
    const collect = runInNewContext("gc") as () => void;
    const { signal } = new AbortController();
    const down = () => Promise.reject(new Error(`down ${steps.abortSignal().aborted}`));
    const waits: (() => Promise<unknown>)[] = [
      () => steps.run("down", down, { signal, timeout: "1h" }),
      () => steps.first("race", [steps.candidate("down", down, { signal }), steps.signal("never", "1h")]),
      () => Promise.all([steps.sleep("nap", "1h"), steps.wait("never", "2h")]),
    ];
    const locals: WeakRef<object>[] = [];
    const job = task("job", { queue: "leaks", backoff: { delays: ["1h"] } }, async (i: number, running) => {
      const local = { running };
      locals.push(new WeakRef(local));
      await waits[i % waits.length]?.();
      return local.running.id;
    });
    const worker = client.worker(job, { concurrency: 2, stopOn: [] });
    void worker.run();
    t.after(() => worker.stop());
    const timers = (): number => process.getActiveResourcesInfo().filter((name) => name === "Timeout").length;
    await worker.ready;
    const before = timers();
    await client.enqueueMany(Array.from({ length: 90 }, (_, i) => job.of(i)));
    await until(() => worker.stats.suspended === 90);
    assert.ok(timers() < before + 10, `got ${timers()} timers, want about ${before}`);
    assert.deepEqual(getEventListeners(signal, "abort"), []);
    // A connection keeps the asynchronous context in which it was opened, and so may keep a few handlers.
    await until(async () => {
      await pause(100);
      collect();
      return locals.filter((local) => local.deref()).length < 10;
    });
  });
});
