import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { currentTask, keyringOf, PartialError, RowlockError, Snooze, task } from "@rowlock/sdk";
import { progressOf, startProgram } from "./programs.ts";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile();

const keys = "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c";

describe("a worker", { timeout: 240_000 }, () => {
  it("finishes on SIGTERM, and its process ends by itself", async () => {
    const wait = task<undefined, string>("wait", { queue: "terminated" });
    const receipt = await client.enqueue(wait);
    const stopped = startProgram("wait", server.url, "terminated");
    await progressOf(client, receipt.id);
    const exit = once(stopped, "exit");
    stopped.kill("SIGTERM");
    assert.deepEqual(await exit, [0, null]);
    const t = await client.get(receipt);
    assert.deepEqual([t.state, t.attempt, t.workerDeaths], ["pending", 0, 0]);
  });

  it("ends when an operator drains it, and when its queues are empty", async () => {
    const part = task("part", { queue: "drained" }, () => {});
    const worker = client.worker(part, { name: "to-drain", stopOn: [] });
    const end = worker.run();
    await worker.ready;
    await client.call("POST", "/workers/to-drain:drain", {});
    assert.equal(await end, "drained");
    await client.enqueueMany(Array.from({ length: 50 }, () => part.of()));
    const next = client.worker(part, { untilEmpty: true, stopOn: [] });
    assert.equal(await next.run(), "empty");
    assert.equal(next.stats.completed, 50);
  });

  it("begins a new session when an operator has evicted it", async () => {
    const causes: unknown[] = [];
    const beginning = new EventEmitter();
    const begun = once(beginning, "begun");
    const long = task("long", { queue: "evicted" }, async (_: undefined, t) => {
      if (causes.length > 0) return;
      beginning.emit("begun");
      await once(t.signal, "abort");
      causes.push(t.signal.reason.why);
      t.signal.throwIfAborted();
    });
    const receipt = await client.enqueue(long);
    const worker = client.worker(long, { name: "to-evict", stopOn: [] });
    const end = worker.run();
    await client.waitUntilLeft(receipt, "pending");
    await begun; // which the servers may be told before
    await client.call("POST", "/workers/to-evict:evict", {});
    assert.equal((await client.wait(receipt)).state, "completed");
    assert.deepEqual(causes, ["lease_lost"]);
    await worker.stop();
    await end;
  });

  it("decrypts payloads and encrypts results, and leaves alone what it has no key for", async () => {
    const owner = server.client({ codec: keyringOf(keys) });
    const shout = task("shout", { queue: "secret" }, (text: string) => text.toUpperCase());
    const receipt = await owner.enqueue(shout, "grüße");
    const stored = (await client.get(receipt)).payload as Uint8Array;
    assert.equal(Buffer.from(stored).subarray(1, 8).toString(), "rowlock");

    const blind = client.worker(shout, { maxTasks: 1, stopOn: [] });
    await blind.run();
    const t = await client.get(receipt);
    assert.deepEqual([t.attempt, t.retryCount], [0, 0]);
    assert.match(t.progress?.message ?? "", /74bf8169c007be9c/);
    await client.retry(receipt);

    await owner.worker(shout, { maxTasks: 1, refusePlain: true, stopOn: [] }).run();
    assert.equal(await owner.result(receipt), "GRÜSSE");
    assert.ok((await client.get(receipt.id)).result instanceof Uint8Array);

    const plain = await client.enqueue(shout, "plain");
    await owner.worker(shout, { maxTasks: 1, refusePlain: true, stopOn: [] }).run();
    assert.match((await client.get(plain)).errors[0]?.message ?? "", /encrypted tasks only/);
    owner.close();
  });

  it("makes a dead letter of a task whose outcome the servers refuse", async () => {
    const far = task("far", { queue: "far" }, () => {
      throw new Snooze("99999w");
    });
    const receipt = await client.enqueue(far);
    await client.worker(far, { maxTasks: 1, stopOn: [] }).run();
    const t = await client.get(receipt);
    assert.equal(t.state, "dead_letter");
    assert.match(t.errors[0]?.message ?? "", /server refused.*_seconds/);
  });

  it("stores the cause of an aggregate error and of an object that refers to itself", async () => {
    const declined: Record<string, unknown> = { message: "card declined" };
    declined.self = declined;
    const nested = new AggregateError([new Error("fetch failed", { cause: new Error("mirror is down") })], "");
    nested.errors.push(nested);
    const handlers = {
      "mirror is down": () => Promise.any([Promise.reject(nested)]),
      "card declined": () => Promise.reject(declined),
    };
    for (const [cause, handler] of Object.entries(handlers)) {
      const failing = task("failing", { queue: "causes", maxAttempts: 1 }, handler);
      const receipt = await client.enqueue(failing);
      await client.work(failing, { maxTasks: 1, stopOn: [] });
      assert.match((await client.get(receipt)).errors[0]?.message ?? "", new RegExp(cause));
    }
  });

  it("knows its task in what a handler calls", async () => {
    const deep = async (): Promise<string | undefined> => {
      await pause(1);
      return currentTask()?.id;
    };
    const where = task("where", { queue: "deep" }, deep);
    const receipts = await client.enqueueMany([where.of(), where.of()]);
    await client.worker(where, { untilEmpty: true, stopOn: [] }).run();
    for (const r of receipts) assert.equal(await client.result(r), r.id);
  });

  it("tells which of many tasks were refused", async () => {
    const one = task("one", { queue: "many", unique: "a" });
    await assert.rejects(client.enqueueMany([one.of(), one.of()]), (e) => {
      assert(
        e instanceof PartialError && RowlockError.is(e, "conflict") && /^1 of 2 refused, the first: /.test(e.message),
      );
      return e.receipts[0]?.error === undefined && e.existingId === e.receipts[0]?.id;
    });
  });

  it("says what is wrong with it", () => {
    const part = task("part", () => {});
    const refused = (make: () => unknown, message: RegExp) =>
      assert.throws(make, (e) => RowlockError.is(e, "invalid") && message.test(e.message));
    refused(() => client.worker([]), /at least one task/);
    refused(() => client.worker([part, part]), /"part" has two handlers/);
    refused(() => client.worker(part, { concurrency: 0 }), /concurrency is 0, want 1 to 1000/);
    refused(() => client.worker(part, { queues: ["a"], maxRunning: { b: 1 } }), /"b", which isn't among the queues/);
    // @ts-expect-error It has no handler.
    refused(() => client.worker(task("bare")), /"bare" has no handler/);
  });
});
