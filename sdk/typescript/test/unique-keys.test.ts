// Calls that name a task by its unique key, on a server and on the test client.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Client, type TaskKey, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";

const { server, client: real } = await serverForFile();

const remind = task("remind", (n: number) => n);
const keyIn = (queue: string): TaskKey => ({ queue, unique: "reminder/7 é&?" });
const callsOf = (client: Client, key: TaskKey): (() => Promise<unknown>)[] => [
  () => client.get(key),
  () => client.wait(key),
  () => client.result(key),
  () => client.reschedule(key, { delay: 1 }),
  async () => client.cancel(key),
];

for (const [name, client] of Object.entries({ "a server": real, "the test client": new TestClient() })) {
  describe(name, { timeout: 120_000 }, () => {
    it("finds a key's task until the key is free", async () => {
      const key = keyIn("live");
      const { id } = await client.enqueue(remind, 1, { ...key, delay: "1h" });
      await client.reschedule(key, { priority: 9 });
      const found = await client.get(key);
      assert.deepEqual([found.id, found.payload, found.state, found.priority], [id, 1, "scheduled", 9]);
      await client.reschedule(key, { delay: 0 });
      assert.equal((await client.get(id)).state, "pending");
      assert.deepEqual(await client.cancel(key), [{ id }]);
      assert.equal((await client.get(id)).state, "cancelled");
      for (const call of callsOf(client, key)) await assert.rejects(call, { code: "not_found" });
    });

    it("finds a finished task within its window", async () => {
      const key = { unique: "finished" };
      const { id } = await client.enqueue(remind, 7, { ...key, uniqueFor: "1h" });
      await client.work(remind, { maxTasks: 1, stopOn: [] });
      assert.deepEqual([(await client.wait(key)).id, await client.result(key, { timeout: "1m" })], [id, 7]);
      await assert.rejects(client.cancel(key), { reason: "wrong_state" });
      await assert.rejects(client.reschedule(key, { delay: 1 }), { reason: "wrong_state" });
    });

    it("refuses an empty key or queue", async () => {
      for (const key of [{ unique: "" }, { unique: undefined }, { queue: "", unique: "k" }] as TaskKey[])
        for (const call of callsOf(client, key)) await assert.rejects(call, { code: "invalid" });
    });

    it("prefers the ID of an object that also has a key", async () => {
      const receipt = { ...(await client.enqueue(remind, 1, { queue: "by-id" })), unique: "other" };
      assert.equal((await client.get(receipt)).id, receipt.id);
    });
  });
}

describe("a key that passes to another task", { timeout: 120_000 }, () => {
  it("does not take a wait with it", async (t) => {
    const key = keyIn("replaced");
    const { id } = await real.enqueue(remind, 1, key);
    let replaced: Promise<unknown> | undefined;
    const own = await throughProxy(t, server, (path) => {
      if (!path.includes(":wait") || replaced) return undefined;
      replaced = real.enqueue(remind, 2, { ...key, uniqueMode: "replace" });
      return "lose the response";
    });
    const ended = await own.wait(key, { timeout: "1m" });
    await replaced;
    assert.deepEqual([ended.id, ended.reason], [id, "replaced"]);
  });

  it("is not reached by a repeated cancellation", async () => {
    const key = keyIn("repeated");
    const { id } = await real.enqueue(remind, 1, key);
    await real.cancel(key, { requestId: "once" });
    const next = await real.enqueue(remind, 2, key);
    assert.deepEqual(await real.cancel(key, { requestId: "once" }), [{ id }]);
    assert.equal((await real.get(next)).state, "pending");
  });
});
