// What callers and operators see of a run: its checkpoints, its failing steps, and whether it uses steps.
import assert from "node:assert/strict";
import { after, before, describe, it, type TestContext } from "node:test";
import { type Client, RetryAfter, RowlockError, sandboxed, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { Server } from "./server.ts";
import firstStep, { type } from "./step-visibility-handler.ts";

describe("a run on a server", { timeout: 120_000 }, () => {
  let server: Server;
  before(async () => {
    server = await Server.start();
  });
  after(() => server?.stop());

  function work(t: TestContext, queue: string, types: Parameters<Client["work"]>[0], log: string[] = []): Client {
    const client = server.client({ logger: { info() {}, warn: (line) => log.push(String(line)) } });
    const working = client.work(types, { queues: queue, stopOn: [] });
    t.after(() => {
      client.close();
      return working;
    });
    return client;
  }

  it("logs and records each failed attempt of a step", async (t) => {
    const log: string[] = [];
    const charge = () => Promise.reject(new Error("gateway says no"));
    const job = task("job", { queue: "failing", backoff: { delays: [1, "1h"] } }, () => steps.run("charge", charge));
    const client = work(t, "failing", job, log);
    const { id } = await client.enqueue(job);
    await until(async () => (await client.get(id)).failingStep?.stepAttempt === 2);
    const { failingStep, stepErrors, errors, retryCount } = await client.get(id);
    assert.deepEqual(
      [failingStep?.step, failingStep?.message, stepErrors?.length, errors, retryCount],
      ["charge", "gateway says no", 2, [], 0],
    );
    assert.equal(
      log.filter((line) => /"charge" failed, attempt [12] of 25: Error: gateway says no/.test(line)).length,
      2,
    );
  });

  for (const [queue, error, isCounted] of [
    ["broken", new Error("503"), true],
    ["limited", new RetryAfter(new Error("429"), 1), false],
  ] as const) {
    it(`${isCounted ? "counts" : "does not count"} a step's ${error.name} towards a failing queue`, async (t) => {
      const call = () => Promise.reject(error);
      const job = task("job", { queue, backoff: { delays: [1, 1, "1h"] } }, () => steps.run("call", call));
      const client = work(t, queue, job);
      const { id } = await client.enqueue(job);
      await until(async () => (await client.get(id)).failingStep?.stepAttempt === 3);
      const metrics = await (await fetch(`${server.url}/metrics`)).text();
      const [, seconds] = new RegExp(`^rowlock_queue_failing_seconds{queue="${queue}"} (.+)`, "m").exec(metrics) ?? [];
      assert.equal(Math.sign(Number(seconds)), isCounted ? 1 : 0);
    });
  }

  for (const [queue, handler] of Object.entries({
    process: firstStep,
    sandbox: sandboxed(type, new URL("./step-visibility-handler.ts", import.meta.url)),
  })) {
    it(`is compensated only if its failed attempt in a ${queue} has started a step`, async (t) => {
      const client = work(t, queue, handler);
      for (const usesSteps of [true, false]) {
        const { id } = await client.enqueue(type, usesSteps, { queue });
        await until(async () => (await client.get(id)).retryCount === 1);
        await client.cancel(id, { grace: "1h" });
        const { state, attempt } = await client.wait(id);
        assert.deepEqual([state, attempt], ["cancelled", usesSteps ? 2 : 1]);
      }
    });
  }

  it("lets a caller wait for a checkpoint", async (t) => {
    const order = task("order", { queue: "orders" }, async () => {
      const status = await steps.checkpoint<unknown>("status", null);
      await status.save("paid");
      await steps.wait("packed");
      await status.save({ shipped: new Date(0) });
    });
    const client = work(t, "orders", order);
    const { id } = await client.enqueue(order);
    const paid = await client.waitForCheckpoint(id, "status");
    assert.equal(paid.value, "paid");
    await assert.rejects(client.waitForCheckpoint(id, "status", { after: paid.number, timeout: 20 }), /has not saved/);
    const changed = client.waitForCheckpoint(id, "status", { after: paid.number });
    await client.signal(id, "packed");
    assert.deepEqual((await changed).value, { shipped: new Date(0) });
    await assert.rejects(
      client.waitForCheckpoint(id, "other"),
      (e) => RowlockError.is(e, "state") && e.reason === "task_ended",
    );
    await assert.rejects(client.waitForCheckpoint(id, ""), /requires its name/);
    await assert.rejects(new TestClient().waitForCheckpoint(id, "status"), /does not support the field checkpoint/);
  });
});
