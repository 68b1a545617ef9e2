import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { after, before, describe, it } from "node:test";
import { type Client, RowlockError, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { Server } from "./server.ts";

describe("quotas", { timeout: 180_000, concurrency: true }, () => {
  let server: Server;
  before(async () => {
    server = await Server.start();
  });
  after(() => server.stop());

  async function limited(pattern: string, limits: object): Promise<Client> {
    const client = server.client({ retryFor: "1h" });
    await client.call("PUT", `/quotas/${pattern}`, { limits });
    return client;
  }

  it("a full quota is a typed error that isn't retried", async () => {
    const client = await limited("full.*", { queues: 1 });
    await client.enqueue("x", null, { queue: "full.a" });
    // Concurrent calls share a request, of which only one task is refused.
    const refused = client.enqueue("x", null, { queue: "full.b" });
    const accepted = client.enqueue("x", null, { queue: "other" });
    await assert.rejects(refused, {
      code: "queue_full",
      reason: "quota_exceeded",
      message: /quota "full\.\*" has 1 of at most 1 queues/,
    });
    assert.equal((await client.get((await accepted).id)).queue, "other");
  });

  it("the client waits for the rate", async () => {
    const client = await limited("paced", { rate: { tasks: 1, per_seconds: 1 } });
    await client.enqueue("x", null, { queue: "paced" });
    const { id } = await client.enqueue("x", null, { queue: "paced" });
    assert.equal((await client.get(id)).queue, "paced");
  });

  it("a rate that allows no retry in time is a typed error", async () => {
    const client = await limited("slow", { rate: { tasks: 1, per_seconds: 3600 } });
    await client.enqueue("x", null, { queue: "slow" });
    await assert.rejects(
      server.client({ retryFor: "2s" }).enqueue("x", null, { queue: "slow" }),
      (e) => RowlockError.is(e, "overloaded") && e.reason === "rate_limited" && (e.retryAfter ?? 0) > 3_000_000,
    );
  });

  /** Runs a handler as the only attempt of a task. */
  async function inHandler(queue: string, handler: () => Promise<unknown>): Promise<void> {
    const client = server.client();
    const type = task(queue, { queue, maxAttempts: 1 }, async () => void (await handler()));
    const receipt = await client.enqueue(type);
    await client.work(type, { maxTasks: 1, stopOn: [] });
    await client.result(receipt);
  }

  async function addWork(client: Client, queue: string): Promise<void> {
    const next = task<null>("next", { queue });
    const batch = await client.batches.create({ onDeath: next.of(null) });
    await client.enqueue(next, null, { inBatch: batch.id });
    await client.enqueueMany([next.of(null), next.of(null)]);
    await client.workflows.enqueue("g", { a: next.of(null) });
  }

  it("a handler adds work to a full quota, but a producer that shares its request does not", async () => {
    const client = await limited("chain.*", { memory_bytes: 1 });
    const next = task<null>("next", { queue: "chain.next" });
    const asProducer = AsyncResource.bind(() => client.enqueue(next, null));
    await inHandler("chain", async () => {
      await Promise.all([client.enqueue(next, null), assert.rejects(asProducer(), { reason: "quota_exceeded" })]);
      await addWork(client, "chain.next");
      await client.send(next.of(null, { unique: "k" }), "inbox");
    });
  });

  it("a call with a request ID is applied once, with or without a lease", async () => {
    const client = server.client();
    const tasks = Array(1000).fill(task<string>("next", { queue: "divided.next" }).of("x".repeat(2000)));
    const send = async () => (await client.enqueueMany(tasks, { requestId: "divided" })).map((r) => r.id);
    const first = await send();
    await inHandler("divided", async () => assert.deepEqual(await send(), first));
  });

  it("only a member adds to a closed batch of the test client", async () => {
    const client = new TestClient();
    const batch = await client.batches.create();
    const adder = task("adder", { maxAttempts: 1 }, () => client.enqueue("more", null, { inBatch: batch.id }));
    const receipts = [await client.enqueue(adder, undefined, { inBatch: batch.id }), await client.enqueue(adder)];
    await client.batches.close(batch.id);
    await client.run(adder);
    const states = await Promise.all(receipts.map(async (r) => (await client.get(r)).state));
    assert.deepEqual(states, ["completed", "dead_letter"]);
  });
});
