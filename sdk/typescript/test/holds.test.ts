// Holds and the limits of single fair keys, on a server and on the test client.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import {
  type Client,
  type FairKey,
  type HoldTarget,
  type KeyQuery,
  RowlockError,
  Snooze,
  sandboxed,
  steps,
  task,
} from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { serverForFile } from "./server.ts";

const { client: real } = await serverForFile();

const HOUR = 3_600_000;
const limited = (reason = "429"): Snooze => new Snooze(HOUR, { holdKey: true, reason });
const succeed = task("succeed", () => "done");
const throws = task("throws", () => Promise.reject(limited()));
const returns = task("returns", () => limited());
const inStep = task("inStep", () => steps.run("call", () => Promise.reject(limited())));
const inSandbox = sandboxed(task<{ how: string }>("misbehave"), new URL("./programs/sandboxed.mjs", import.meta.url));
const isInvalid = (e: unknown): boolean => RowlockError.is(e, "invalid");

/** Runs the tasks of some queues, one at a time, until only held ones are pending. On a server, `untilEmpty` would wait for those too. */
async function runAll(
  client: Client,
  queue: string | string[],
  tasks: Parameters<Client["work"]>[0] = succeed,
): Promise<void> {
  const [names, untilEmpty] = [[queue].flat(), client instanceof TestClient];
  const worker = client.worker(tasks, { queues: names, concurrency: 1, prefetch: 0, untilEmpty, stopOn: [] });
  const ended = worker.run();
  if (untilEmpty) return void (await ended);
  await worker.ready;
  for (const name of names)
    await until(() => client.queues.get(name).then((q) => q.pending + q.running === (q.held ?? 0)));
  await worker.stop();
}

async function add(client: Client, queue: string, kind: string, fairKey?: string): Promise<string> {
  return (await client.enqueue(kind, { how: "hold" }, { queue, fairKey })).id;
}

async function states(client: Client, ids: string[]): Promise<string[]> {
  return (await Promise.all(ids.map((id) => client.get(id)))).map((t) => `${t.state} ${t.attempt}`);
}

async function keys(client: Client, queue: string, q?: KeyQuery): Promise<FairKey[]> {
  const found = [];
  for await (const key of client.queues.keys(queue, q)) found.push(key);
  return found;
}

for (const [name, client] of Object.entries({ "a server": real, "the test client": new TestClient() })) {
  describe(name, { timeout: 120_000 }, () => {
    const { queues } = client;

    it("holds a target until it is lifted", async () => {
      const [held, done] = ["pending 0", "completed 1"];
      const cases: [HoldTarget, string[]][] = [
        [{ fairKey: "acme" }, [held, done, done]],
        [{ noFairKey: true }, [done, done, held]],
        [{ kind: "succeed" }, [held, held, held]],
        [{ kind: "another" }, [done, done, done]],
        [{ wholeQueue: true }, [held, held, held]],
      ];
      const names = cases.map((_, i) => `targets-${i}`);
      const all = [];
      for (const [i, [target, want]] of cases.entries()) {
        const queue = names[i] as string;
        const hold = await queues.hold(queue, target, { reason: "migration" });
        assert.deepEqual([hold?.target, hold?.reason, hold?.until], [target, "migration", undefined]);
        assert.deepEqual(await queues.holds(queue), [hold]);
        const ids = await Promise.all(["acme", "other", undefined].map((key) => add(client, queue, "succeed", key)));
        all.push({ queue, target, want, ids });
      }
      await runAll(client, names);
      for (const { queue, target, want, ids } of all) {
        assert.deepEqual(await states(client, ids), want, JSON.stringify(target));
        assert.deepEqual([await queues.lift(queue, target), await queues.lift(queue, target)], [true, false]);
      }
      await runAll(client, names);
      for (const { ids } of all) assert.deepEqual(await states(client, ids), [done, done, done]);
    });

    it("never shortens a hold", async () => {
      const long = await queues.hold("longest", { fairKey: "acme" }, { duration: "2h", reason: "long" });
      assert.equal(Math.round((Number(long?.until) - Date.now()) / HOUR), 2);
      assert.deepEqual(await queues.hold("longest", { fairKey: "acme" }, { duration: "1h", reason: "short" }), long);
    });

    it("changes nothing for a missing or empty target, or an unknown option", async () => {
      const hold = await queues.hold("guarded", { wholeQueue: true });
      const targets = [
        ...[undefined, null, "acme", {}, { fairKey: undefined }, { fairKey: null }, { fairKey: "" }, { kind: "" }],
        ...[{ wholeQueue: false }, { wholeQueue: "no" }, { key: "acme" }, { fairKey: "acme", duration: 1 }],
        ...[{ fairKey: "", wholeQueue: true }, { fairKey: "x".repeat(129) }],
      ] as HoldTarget[];
      for (const target of targets) {
        await assert.rejects(queues.hold("guarded", target), isInvalid, JSON.stringify(target));
        await assert.rejects(queues.lift("guarded", target), isInvalid, JSON.stringify(target));
      }
      for (const options of ["1h", { for: "1h" }, { duration: 0 }, { reason: "x".repeat(257) }] as object[])
        await assert.rejects(queues.hold("guarded", { fairKey: "acme" }, options), isInvalid, JSON.stringify(options));
      assert.deepEqual(await queues.holds("guarded"), [hold]);
      await assert.rejects(queues.lift("unknown", { wholeQueue: true }), { code: "not_found" });
    });

    it("keeps the limits that a call does not name", async () => {
      const limits = async () =>
        (await keys(client, "limits", { only: "limited" })).map((k) => [k.key, k.maxRunning, k.rate?.per]);
      await queues.setKeyLimits("limits", ["b", "a"], { maxRunning: 2 });
      await queues.setKeyLimits("limits", "a", { rate: { tasks: 30, per: "1m" } });
      assert.deepEqual(await limits(), [
        ["a", 2, 60_000],
        ["b", 2, undefined],
      ]);
      await queues.setKeyLimits("limits", ["a", "b"], { maxRunning: undefined });
      assert.deepEqual(await limits(), [["a", undefined, 60_000]]);
      await queues.setKeyLimits("limits", "a", { rate: undefined });
      assert.deepEqual(await limits(), []);
      for (const key of [undefined, "", []] as string[])
        await assert.rejects(queues.setKeyLimits("limits", key, { maxRunning: 1 }), isInvalid);
      for (const given of [{}, { concurrency: 1 }] as object[])
        await assert.rejects(queues.setKeyLimits("limits", "a", given), isInvalid);
    });

    it("runs more tasks of a key with a higher limit", async () => {
      await queues.set("tiers", { keyMaxRunning: 1 });
      await queues.setKeyLimits("tiers", "large", { maxRunning: 2 });
      for (const key of ["small", "small", "large", "large", "large"]) await add(client, "tiers", "waits", key);
      let [started, isOver] = [0, false];
      const waits = task("waits", async () => {
        started++;
        await until(() => isOver);
      });
      const worker = client.worker(waits, { queues: "tiers", concurrency: 5, stopOn: [] });
      void worker.run();
      await until(() => started >= 3);
      const running = (await keys(client, "tiers")).map((k) => `${k.key} ${k.running}`);
      isOver = true;
      await worker.stop();
      assert.deepEqual(running.sort(), ["large 2", "small 1"]);
    });

    it("lists keys by their pending tasks", async () => {
      for (const key of ["a", "b", "b", "b", undefined, undefined]) await add(client, "listed", "succeed", key);
      const hold = await queues.hold("listed", { fairKey: "a" });
      await queues.setKeyLimits("listed", "c", { maxRunning: 7 });
      assert.deepEqual(await keys(client, "listed"), [
        { key: "b", pending: 3, running: 0 },
        { key: "", pending: 2, running: 0 },
        { key: "a", pending: 1, running: 0, hold },
        { key: "c", pending: 0, running: 0, maxRunning: 7 },
      ]);
      assert.deepEqual(await keys(client, "listed", { fairKey: "unused" }), [
        { key: "unused", pending: 0, running: 0 },
      ]);
      const many = Array.from({ length: 101 }, (_, i) => String(i).padStart(3, "0"));
      await queues.setKeyLimits("paged", many, { maxRunning: 1 });
      assert.deepEqual(
        (await keys(client, "paged", { only: "limited" })).map((k) => k.key),
        many,
      );
    });

    it("lets a handler hold its own key", async () => {
      const holders = [throws, returns, inStep, inSandbox];
      const want = new Map<string | undefined, HoldTarget>();
      for (const { kind } of holders) want.set(await add(client, "handlers", kind, kind), { fairKey: kind });
      want.set(await add(client, "handlers", "throws"), { noFairKey: true });
      const later = [await add(client, "handlers", "succeed", "throws"), await add(client, "handlers", "succeed")];
      const other = await add(client, "handlers", "succeed", "other");
      await runAll(client, "handlers", [succeed, ...holders]);
      const got = await states(client, [...(want.keys() as Iterable<string>), ...later, other]);
      assert.deepEqual(got, [...Array(7).fill("pending 0"), "completed 1"]);
      const holds = await queues.holds("handlers");
      assert.deepEqual(new Map(holds.map((h) => [h.taskId, h.target])), want);
      assert.deepEqual(new Set(holds.map((h) => h.reason)), new Set(["429"]));
    });
  });
}

describe("a hold in a test without a server", () => {
  it("ends when the clock moves, unless it has no duration", async () => {
    const client = new TestClient();
    await client.queues.hold("sync", { fairKey: "timed" }, { duration: "1h" });
    await client.queues.hold("sync", { fairKey: "open" });
    const ids = [await add(client, "sync", "succeed", "timed"), await add(client, "sync", "succeed", "open")];
    assert.deepEqual(await client.run(succeed), []);
    await client.run(succeed, { scheduled: true });
    assert.deepEqual(await states(client, ids), ["completed 1", "pending 0"]);
  });

  it("is part of a single attempt", async () => {
    const { outcome, delay, keyHold } = await runTask(inStep);
    assert.deepEqual([outcome, delay, keyHold], ["snoozed", HOUR, { reason: "429" }]);
  });
});

describe("a worker whose handler holds a key", { timeout: 120_000 }, () => {
  it("releases the key's prefetched tasks", async () => {
    const count = 20;
    let calls = 0;
    const eager = task("eager", { queue: "prefetched", fairKey: "acme" }, async () => {
      if (++calls === 1) await until(async () => (await real.queues.get("prefetched")).running === count);
      throw limited();
    });
    await real.enqueueMany(Array.from({ length: count }, () => eager.of()));
    const worker = real.worker(eager, { concurrency: 1, prefetch: count, stopOn: [] });
    void worker.run();
    await until(async () => (await real.queues.get("prefetched")).held === count);
    await worker.stop();
    // A stalled worker leases tasks again, and each response that is then in flight can start one more.
    assert.ok(calls < count / 2, `${calls} of ${count} tasks started`);
  });

  it("sends any reason", async () => {
    const verbose = task("verbose", () => limited(`\ud800${"é".repeat(1000)}`));
    await add(real, "reasons", "verbose", "acme");
    await runAll(real, "reasons", verbose);
    const reasons = (await real.queues.holds("reasons")).map((h) => h.reason);
    assert.deepEqual(reasons, [`\ufffd${"é".repeat(126)}`]);
  });
});

describe("the calls for queues", { timeout: 120_000 }, () => {
  it("leave holds and key limits alone when they write settings back", async () => {
    await real.queues.hold("kept", { wholeQueue: true });
    await real.queues.hold("kept", { fairKey: "acme" });
    await real.queues.setKeyLimits("kept", "acme", { maxRunning: 3 });
    const both = async () => [await real.queues.holds("kept"), await keys(real, "kept")];
    const before = await both();
    await real.queues.set("kept", { ...(await real.queues.get("kept")).settings, keyMaxRunning: 1 });
    await real.queues.pause("kept");
    await real.queues.resume("kept");
    assert.deepEqual(await both(), before);
  });
});
