// The test client's work is linear in the number of tasks. These tests count function calls.
import assert from "node:assert/strict";
import { Session } from "node:inspector/promises";
import { after, before, describe, it } from "node:test";
import { promiseHooks } from "node:v8";
import { steps, type TaskOptions, task, type WorkerMiddleware } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";

const range = (n: number): number[] => Array.from({ length: n }, (_, i) => i);
const unit = task("unit", (failures: number, t) => {
  if (t.attempt <= failures) throw new Error("not yet");
});
const nap = task("nap", (ms: number) => steps.sleep("nap", ms));
const approval = task("approval", async () => void (await (await steps.signal("approved")).result()));
const spawnAll = (n: number) => Promise.all(range(n).map((i) => steps.spawn(`unit/${i}`, unit, 0)));
const fanOut = task("fan_out", async (n: number) => void (await steps.all(await spawnAll(n))));
const crawl = task("crawl", async (n: number) => {
  const waiting = await spawnAll(n);
  for (const i of range(n)) waiting.splice(waiting.indexOf(await steps.first(`next/${i}`, waiting, { keep: true })), 1);
  return n - waiting.length;
});
const handlers = [unit, nap, approval, fanOut];

type Shape = (client: TestClient, n: number) => Promise<unknown>;
const each =
  (options: (i: number) => TaskOptions, failures = 0) =>
  (client: TestClient, n: number) =>
    client.enqueueMany(range(n).map((i) => unit.of(failures, options(i))));
const plain = each(() => ({}));
const work = (client: TestClient, maxTasks: number) => client.work(handlers, { maxTasks, stopOn: [] });

const shapes: Record<string, Shape> = {
  plain,
  delays: each((i) => ({ delay: 60_000 * (i + 1), ttl: "30d", giveUpAfter: "30d" })),
  "priorities and fair keys": each((i) => ({ priority: i % 10, fairKey: String(i) })),
  "an ordered key with retries": each((i) => ({ ordered: "key", priority: i % 10 }), 1),
  "unique keys": each((i) => ({ unique: String(i) })),
  "a singleton key in a worker": (c, n) => each(() => ({ singleton: "key" }))(c, n).then(() => work(c, n)),
  async dependencies(client, n) {
    let last = await client.enqueue(unit, 0);
    for (const _ of range(n)) last = await client.enqueue(unit, 0, { dependsOn: [last.id] });
  },
  "a workflow": (c, n) =>
    c.workflows.enqueue(
      "chain",
      Object.fromEntries(range(n).map((i) => [i, unit.of(0, i ? { after: [`${i - 1}`] } : {})])),
    ),
  async "a batch"(client, n) {
    const { id } = await client.batches.create({ onSuccess: unit.of(0) });
    await each(() => ({ inBatch: id }))(client, n);
    await client.batches.close(id);
  },
  children: (c, n) => c.enqueue(fanOut, n),
  sleeps: (c, n) => c.enqueueMany(range(n).map((i) => nap.of(60_000 * (i + 1)))),
  async signals(client, n) {
    const receipts = await client.enqueueMany(range(n).map(() => approval.of()));
    await client.run(handlers);
    for (const { id } of receipts) await client.signal(id, "approved");
  },
  async "held keys"(client, n) {
    for (const i of range(n)) await client.queues.hold("default", { fairKey: `${i}` }, { duration: 60_000 * (i + 1) });
    await each((i) => ({ fairKey: `${i}` }))(client, n);
    for await (const key of client.queues.keys("default")) assert.equal(key.pending, 1);
  },
  async "holds that are lifted"(client, n) {
    for (const i of range(n)) await client.queues.hold("default", { fairKey: `${i}` });
    await each((i) => ({ fairKey: `${i}` }))(client, n);
    for (const i of range(n)) {
      await client.queues.lift("default", { fairKey: `${i}` });
      assert.equal((await client.run(handlers)).length, 1);
    }
  },
  async "a held queue beside another"(client, n) {
    await client.queues.hold("held", { wholeQueue: true });
    await each((i) => ({ queue: "held", fairKey: `${i}` }))(client, n);
    await plain(client, n);
    assert.equal((await client.run(handlers, { scheduled: true })).length, n);
    await client.queues.lift("held", { wholeQueue: true });
  },
  async "a queue's limit in a worker"(client, n) {
    await client.queues.set("default", { maxRunning: 1 });
    await each((i) => ({ fairKey: `${i}` }))(client, n);
    await work(client, n);
  },
  async "a schedule"(client, n) {
    await client.schedules.put("tick", "@hourly", unit.of(0));
    for (const _ of range(n)) {
      await client.schedules.trigger("tick");
      await assert.rejects(client.schedules.trigger("tick"), /has not finished/);
      await client.run(handlers);
    }
  },
  async waits(client, n) {
    const waits = (await plain(client, n)).map(({ id }) => client.wait(id));
    await Promise.all([...waits, client.run(handlers)]);
  },
};

describe("the test client with many tasks", () => {
  const session = new Session();
  before(async () => {
    session.connect();
    await session.post("Profiler.enable");
  });
  after(() => session.disconnect());

  async function callsOf(shape: Shape, n: number): Promise<number> {
    await session.post("Profiler.startPreciseCoverage", { callCount: true });
    const client = new TestClient();
    await shape(client, n);
    await client.run(handlers, { scheduled: true, throwErrors: false });
    assert.deepEqual(new Set((await client.enqueued()).map((t) => t.state)), new Set(["completed"]));
    const { result } = await session.post("Profiler.takePreciseCoverage");
    const functions = result.filter(({ url }) => url.includes("/testing/")).flatMap((script) => script.functions);
    return functions.reduce((calls, { ranges }) => calls + (ranges[0]?.count ?? 0), 0);
  }

  for (const [name, shape] of Object.entries(shapes)) {
    it(`does about four times the work for four times the tasks: ${name}`, async () => {
      const growth = (await callsOf(shape, 240)) / (await callsOf(shape, 60));
      assert.ok(growth < 6, `the calls grew by a factor of ${growth}`); // a heap adds a logarithm
    });
  }

  it("runs more than 10,000 tasks, but stops an endless loop", async () => {
    await session.post("Profiler.stopPreciseCoverage");
    const client = new TestClient();
    await plain(client, 10_001);
    assert.equal((await client.run(unit)).length, 10_001);
    client.clear();
    const again = task("again", async (): Promise<void> => void (await client.enqueue("again")));
    await client.enqueue(again);
    await assert.rejects(client.run(again), /stopped after 10025 attempts/);
  });

  it("creates no promise for each handle of a race", async (t) => {
    let promises = 0;
    t.after(promiseHooks.onInit(() => promises++) as () => void);
    const race = task("race", async (n: number) => {
      const children = await spawnAll(n);
      await steps.all(children);
      const earlier = promises;
      await steps.first("next", children, { keep: true });
      return promises - earlier;
    });
    const promisesOf = async (n: number) => (await runTask(race, n, { children: [unit] })).result ?? 0;
    assert.ok((await promisesOf(100)) - (await promisesOf(1)) < 50);
  });

  it("resumes a parent after each of its first ten children, and then after all the others", async () => {
    const client = new TestClient();
    const events: string[] = [];
    const { id } = await client.enqueue(crawl, 100);
    const record: WorkerMiddleware = (_, t, next) => {
      events.push(t.kind.charAt(0));
      return next();
    };
    await client.run([crawl, unit], { middleware: [record] });
    assert.equal(events.join(""), `c${"uc".repeat(10)}${"u".repeat(90)}c`);
    assert.equal((await client.get(id)).state, "completed");
    assert.equal((await runTask(crawl, 100, { children: [unit] })).result, 100);
  });
});

it("a worker encodes a result once", async () => {
  let reads = 0;
  const counted = {
    get n() {
      return ++reads;
    },
  };
  const big = task("big", () => counted);
  const client = new TestClient();
  await client.enqueue(big);
  await client.run(big); // it does not check results
  const once = reads;
  await client.enqueue(big);
  await client.work([big], { maxTasks: 1, stopOn: [] });
  assert.equal(reads, 2 * once);
});
