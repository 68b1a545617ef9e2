// How a worker batches its requests.
import assert from "node:assert/strict";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { describe, it, type TestContext } from "node:test";
import { task } from "@rowlock/sdk";
import { startProgram, until } from "./programs.ts";
import { type Rule, throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile();

describe("a worker's requests", { timeout: 600_000 }, () => {
  const proxied = (t: TestContext, rule: Rule) => throughProxy(t, server, rule);

  it("carry many quick tasks each, without exceeding the concurrency or maxTasks", async (t) => {
    let [running, most, sinceRequest, longestRun] = [0, 0, 0, 0];
    const own = await proxied(t, () => {
      sinceRequest = 0;
      return undefined;
    });
    const quick = task("quick", { queue: "quick" }, async () => {
      most = Math.max(most, ++running);
      longestRun = Math.max(longestRun, ++sinceRequest);
      await Promise.resolve();
      running--;
    });
    await client.enqueueMany(Array.from({ length: 3100 }, () => quick.of()));
    assert.equal(await own.work(quick, { concurrency: 1, maxTasks: 3000, stopOn: [] }), "enough");
    const { completedTotal, pending } = await client.queues.get("quick");
    assert.deepEqual([most, completedTotal, pending], [1, 3000, 100]);
    // The number of requests depends on the machine, because a worker stops prefetching whenever it returns tasks.
    assert.ok(longestRun >= 10, `at most ${longestRun} tasks ran between two requests`);
  });

  it("release prefetched tasks when a handler turns slow", async () => {
    let finish = (): void => {};
    let blocked = false;
    const step = task("step", { queue: "slow" }, async (slow: boolean) => {
      blocked = slow;
      if (slow) await new Promise<void>((resolve) => (finish = resolve));
    });
    await client.enqueueMany(Array.from({ length: 300 }, (_, i) => step.of(i === 200)));
    const worker = client.worker(step, { concurrency: 1, stopOn: [] });
    void worker.run();
    await until(async () => blocked && (await client.queues.get("slow")).running === 1);
    finish();
    await until(() => worker.stats.completed === 300);
    await worker.stop();
    assert.equal(worker.stats.released, 0);
  });

  it("run each task once although responses are lost", async (t) => {
    let requests = 0;
    const own = await proxied(t, (path) =>
      path.endsWith(":exchange") && ++requests % 3 === 0 ? "lose the response" : undefined,
    );
    const ran: number[] = [];
    const count = task("count", { queue: "lossy" }, (n: number) => void ran.push(n));
    await client.enqueueMany(Array.from({ length: 500 }, (_, i) => count.of(i)));
    const worker = own.worker(count, { concurrency: 4, maxTasks: 500, stopOn: [] });
    await worker.run();
    assert.deepEqual([new Set(ran).size, worker.stats.completed, worker.stats.refused], [500, 500, 0]);
  });

  it("are split to pass a proxy's body limit", async (t) => {
    const own = await proxied(t, (_, body) => (body.length > 30_000 ? { status: 413 } : undefined));
    const large = task("large", { queue: "large" }, (size: number) => "x".repeat(size));
    await client.enqueueMany([...Array(16).fill(10_000), 40_000].map((size) => large.of(size)));
    await own.work(large, { maxTasks: 17, stopOn: [] });
    const { completedTotal, deadLetter } = await client.queues.get("large");
    assert.deepEqual([completedTotal, deadLetter], [16, 1]);
  });

  it("deliver output through a proxy's body limit, and report a write that does not fit as dropped", async (t) => {
    const own = await proxied(t, (_, body) => (body.length > 16_000 ? { status: 413 } : undefined));
    const lines = Array.from({ length: 300 }, (_, i) => `line ${i}\n`);
    const chatty = task("chatty", { queue: "chatty" }, async (_: undefined, running) => {
      for (const text of ["x".repeat(20_000), ...lines]) running.output(text);
      await until(async () => (await read(running.id))[0].endsWith("line 299\n") || running.signal.aborted);
    });
    const read = async (id: string): Promise<[string, number]> => {
      let [all, dropped] = ["", 0];
      for await (const chunk of client.output(id)) [all, dropped] = [all + chunk.text, dropped + chunk.droppedBytes];
      return [all, dropped];
    };
    const { id } = await client.enqueue(chatty, undefined, { timeout: "30s" });
    await own.work(chatty, { maxTasks: 1, stopOn: [] });
    assert.deepEqual(await read(id), [lines.join(""), 20_000]);
  });

  it("are divided until only a malformed outcome is refused", async (t) => {
    const malformed = Buffer.from('"malformed"').toString("base64");
    const refusal = { status: 400, body: { code: 3, status: "INVALID_ARGUMENT", message: "cannot read an outcome" } };
    const own = await proxied(t, (_, body) => (body.includes(`"completed":"${malformed}"`) ? refusal : undefined));
    const echo = task("echo", { queue: "divided" }, (text: string) => text);
    const receipts = await client.enqueueMany(["a", "b", "malformed", "c", "d"].map((text) => echo.of(text)));
    await own.work(echo, { concurrency: 5, maxTasks: 5, stopOn: [] });
    const states = await Promise.all(receipts.map(async (r) => (await client.get(r)).state));
    assert.deepEqual(states, ["completed", "completed", "dead_letter", "completed", "completed"]);
  });

  it("leave nothing on the heap", async () => {
    const bytesPerTask = await text(startProgram("memory", server.url, "memory", ["--expose-gc"]).stdout as Readable);
    assert.ok(Number.parseFloat(bytesPerTask) < 40, `${bytesPerTask} bytes per task`);
  });
});
