import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { type Client, RowlockError } from "@rowlock/sdk";
import { Server } from "./server.js";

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
});
