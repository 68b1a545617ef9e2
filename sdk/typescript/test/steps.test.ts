// The parts of durable steps that step-modes.test.ts does not cover: requests, faults, hooks, the client and runTask.
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import {
  type Client,
  handle,
  keyringOf,
  RetryAfter,
  RowlockError,
  SignalTimeout,
  Snooze,
  Stopped,
  Suspended,
  steps,
  task,
  type Worker,
  type WorkerConfig,
} from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import * as fc from "fast-check";
import { until } from "./programs.ts";
import { throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";
import { example } from "./step-guides.ts";

const { server, client } = await serverForFile();

function start(
  t: TestContext,
  client: Client,
  type: Parameters<Client["worker"]>[0],
  config: WorkerConfig = {},
): Worker {
  const worker = client.worker(type, { stopOn: [], ...config });
  void worker.run();
  t.after(() => worker.stop());
  return worker;
}

const refusal = (status: number, code: number, reason: string, message = reason) => ({
  status,
  body: { code, status: "REFUSED", reason, message },
});

describe("durable steps", { timeout: 240_000 }, () => {
  const waiting = (id: string) => until(async () => (await client.get(id)).reason === "waiting_for_signal");

  it("share requests between tasks, and make none for a task without steps", async (t) => {
    let writes = 0;
    const own = await throughProxy(t, server, (path) => void (path.includes("/journals") && writes++));
    const type = task("shared", { queue: "shared" }, async (count: number) => {
      for (let i = 0; i < count; i++) await steps.run(`s${i}`, () => i);
    });
    await client.enqueue(type, 0);
    await own.work(type, { maxTasks: 1, stopOn: [] });
    assert.equal(writes, 0);
    await client.enqueueMany(Array.from({ length: 50 }, () => type.of(10)));
    await own.work(type, { concurrency: 50, maxTasks: 50, stopOn: [] });
    assert.ok(writes >= 10 && writes < 100, `${writes} requests`);
  });

  it("spawn many children once, in few requests that fit a proxy's limit", async (t) => {
    let writes = 0;
    const own = await throughProxy(t, server, (path, body) => {
      if (path.endsWith("/journals:write")) writes++;
      return path.endsWith("/journals:write") && body.length > 100_000 ? { status: 413 } : undefined;
    });
    const child = task("leaf", { queue: "leaves" }, (n: number) => n);
    const parent = task("fan", { queue: "fan" }, async () => {
      const results = await steps.all(Array.from({ length: 2500 }, (_, i) => steps.spawn(`c${i}`, child, i)));
      return results.every((n, i) => n === i) && results.length;
    });
    const worker = start(t, own, parent);
    start(t, client, child, { concurrency: 100 });
    const receipt = await client.enqueue(parent);
    assert.equal(await client.result(receipt), 2500);
    assert.deepEqual([(await client.queues.get("leaves")).completedTotal, worker.stats.suspended], [2500, 1]);
    await worker.stop();
    assert.ok(writes < 30, `${writes} requests`);
    const journal = await client.steps(receipt);
    assert.equal(journal.length, 2500);
    assert.equal((await client.get(journal[0]?.childId ?? "")).spawnedBy, receipt.id);
  });

  it("report duplicate and late signals, also by unique key", async (t) => {
    const type = task("approve", { queue: "approve" }, async () => {
      await steps.wait("missed", 1).catch(() => {});
      return [await steps.wait("a"), await steps.wait("b")];
    });
    const receipt = await client.enqueue(type, undefined, { unique: "order-7" });
    const { id } = receipt;
    const key = { queue: "approve", unique: "order-7" };
    assert.deepEqual(await client.signal(key, "a", 1), { id, duplicate: false });
    assert.deepEqual(await client.signal(receipt, "a", 1), { id, duplicate: true });
    assert.deepEqual(await client.signal(receipt, "a", 2), { id, duplicate: true, queued: true });
    start(t, client, type);
    await until(async () => (await client.steps(id)).some((e) => e.name === "b" && e.awaited));
    await assert.rejects(client.signal(id, "missed"), (e) => RowlockError.is(e, "signal_too_late"));
    await client.signal(key, "b", 3);
    assert.deepEqual(await client.result(receipt), [1, 3]);
  });

  it("are retried from a step", async (t) => {
    let calls = 0;
    const type = task("rewind", { queue: "rewind" }, async () => [
      await steps.run("a", () => ++calls),
      await steps.run("b", () => ++calls),
    ]);
    start(t, client, type);
    const receipt = await client.enqueue(type);
    assert.deepEqual(await client.result(receipt), [1, 2]);
    const { newId = "" } = await client.retryFromStep(receipt, "b", { unfinishedOnly: false });
    assert.deepEqual(await client.result(newId), [1, 3]);
  });

  it("are not retried from a step before a signal, unless it is kept or discarded", async (t) => {
    const type = task("refund", { queue: "refund" }, async () => {
      await steps.run("draft", () => 10);
      return steps.wait("approval");
    });
    const memory = new TestClient();
    start(t, client, type);
    for (const c of [client, memory]) {
      const result = async (id: string) => {
        if (c === memory) await memory.run(type);
        return c.result(id);
      };
      const { id } = await c.enqueue(type);
      await c.signal(id, "approval", "ada");
      await result(id);
      await assert.rejects(c.retryFromStep(id, "draft", { unfinishedOnly: false }), { reason: "signal_received" });
      const kept = await c.retryOnlyStep(id, "draft", { unfinishedOnly: false, signals: "keep" });
      assert.equal(await result(kept.newId ?? ""), "ada");

      const discarding = c.retryFromStep(id, "draft", { unfinishedOnly: false, signals: "discard" });
      if (c === memory) await assert.rejects(discarding, /discard/);
      else {
        const { newId = "" } = await discarding;
        await c.signal(newId, "approval", "bob");
        assert.equal(await result(newId), "bob");
      }
    }
  });

  it("do not report a failure as final if the last attempt finished an iteration", async (t) => {
    const type = task(
      "loop",
      { queue: "loop", maxAttempts: 2, backoff: { delays: [1] } },
      async (_: undefined, { attempt }) => {
        const cursor = await steps.checkpoint("cursor", 0);
        if (cursor.value === 1) return;
        await steps.run("it/poll", () => {});
        if (attempt === 2) await cursor.save(1, { forget: "it/" });
        throw new Error("no response");
      },
    );
    const final: boolean[] = [];
    start(t, client, type).on("failed", (_task, _error, last) => final.push(last));
    await client.result(await client.enqueue(type));
    await until(() => final.length === 2);
    assert.deepEqual(final, [false, false]);
  });

  it("report a failure as final if the last attempt saved an unchanged checkpoint", async (t) => {
    const type = task("stuck", { queue: "stuck", maxAttempts: 2, backoff: { delays: [1] } }, async () => {
      const cursor = await steps.checkpoint("cursor", 0);
      await steps.timer("it/poll", "1h");
      await cursor.save(0, { forget: "it/" });
      throw new Error("no response");
    });
    const final: boolean[] = [];
    start(t, client, type).on("failed", (_task, _error, last) => final.push(last));
    await client.enqueue(type);
    await until(() => final.length === 2);
    assert.deepEqual(final, [false, true]);
  });

  it("let middleware return, and do not report a suspension as a failure", async (t) => {
    const seen: unknown[] = [];
    const type = task("hooks", { queue: "hooks" }, () => steps.wait("go"));
    const worker = start(t, client, type, {
      middleware: [
        async (_payload, _task, next) => {
          const value = await next();
          seen.push(value instanceof Suspended ? "middleware" : value);
          if (value instanceof Suspended) throw new Error("ignored");
          return value;
        },
      ],
    });
    worker.on("failed", () => seen.push("failed"));
    const suspended = once(worker, "suspended");
    const { id } = await client.enqueue(type);
    await suspended;
    await client.signal(id, "go", 7);
    const { result, attempt, errors } = await client.wait(id);
    assert.deepEqual([result, attempt, errors, seen], [7, 1, [], ["middleware", 7]]);
  });

  for (const [how, why] of [
    ["reset", "lease_lost"],
    ["cancel", "cancelled"],
  ] as const) {
    it(`stop the handler when a write is refused after a ${how}`, async () => {
      let seen: unknown[] = [];
      const type = task(how, { queue: how }, async (_, t) => {
        const e = await steps.run("a", () => client[how](t.id).then(() => {})).catch((e) => e);
        const next = await steps.run("b", () => "ran").catch((e) => e);
        seen = [e instanceof Stopped && e.why, t.signal.aborted, next instanceof Stopped];
      });
      const { id } = await client.enqueue(type);
      await client.work(type, { maxTasks: 1, stopOn: [] });
      assert.deepEqual([seen, await client.steps(id)], [[why, true, true], []]);
    });
  }

  for (const [queue, title, want] of [
    ["outside", "save a checkpoint during a shutdown", [["cursor", 1, 1]]],
    ["inside", "record neither an interrupted step nor a checkpoint after it", []],
  ] as const) {
    it(title, async (t) => {
      const type = task("deploy", { queue }, async (_, t) => {
        const cursor = await steps.checkpoint("cursor", 0);
        const interrupted = async (): Promise<void> => {
          await worker.stop();
          await once(t.signal, "abort");
          throw new Error("aborted");
        };
        await (queue === "inside" ? steps.run("a", interrupted) : interrupted()).catch(() => {});
        for (;;) await cursor.save(cursor.value + 1);
      });
      const { id } = await client.enqueue(type);
      const worker = start(t, client, type, { gracePeriod: 0 });
      await until(() => worker.stats.released === 1);
      assert.deepEqual(
        (await client.steps(id)).map((e) => [e.name, e.value, e.revision]),
        want,
      );
    });
  }

  it("wait for a new leader", async (t) => {
    const replies = Array(5).fill(refusal(503, 14, "stopping"));
    const own = await throughProxy(t, server, (path) => (path.includes("/journals") ? replies.pop() : undefined));
    const type = task("leader", { queue: "leader", maxAttempts: 1 }, () => steps.run("a", () => 7));
    const receipt = await client.enqueue(type);
    await own.work(type, { maxTasks: 1, stopOn: [] });
    assert.deepEqual([await client.result(receipt), replies], [7, []]);
  });

  it("repeat a write that the server could not apply yet", async (t) => {
    let writes = 0;
    const busy = { status: 200, body: { results: [{ error: { code: 14, message: "try again" } }] } };
    const own = await throughProxy(t, server, (path) =>
      path.includes("/journals") && ++writes < 3 ? busy : undefined,
    );
    const type = task("repeat", { queue: "repeat", maxAttempts: 1 }, () => steps.run("a", () => writes));
    const receipt = await client.enqueue(type);
    await own.work(type, { maxTasks: 1, stopOn: [] });
    assert.deepEqual([await client.result(receipt), writes], [0, 3]);
  });

  it("snooze without using an attempt if a child is refused", async () => {
    await client.call("POST", "/queues/closed:drain", {});
    const type = task("refused", { queue: "refused", backoff: { delays: ["1h"] } }, () =>
      steps.spawn("child", "any", 1, { queue: "closed" }),
    );
    const { id } = await client.enqueue(type);
    await client.work(type, { maxTasks: 1, stopOn: [] });
    const { state, errors } = await client.get(id);
    assert.deepEqual([state, errors], ["scheduled", []]);
  });

  it("encrypt their values, and leave a task to a worker that has the key", async (t) => {
    const codec = keyringOf(
      "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c",
    );
    const keyed = server.client({ codec });
    const type = task("secret", { queue: "secret" }, async () => {
      await steps.run("a", () => "secret").catch(() => assert.fail("the handler saw the missing key"));
      await (await steps.checkpoint("b", "")).save("secret");
      await steps.wait("c");
    });
    const { id } = await keyed.enqueue(type);
    await keyed.work(type, { maxTasks: 1, stopOn: [] });
    await waiting(id);
    await keyed.signal(id, "c", "secret");
    assert.deepEqual(
      (await keyed.steps(id)).map((e) => e.value),
      ["secret", "secret", "secret"],
    );
    assert.deepEqual(
      (await client.steps(id)).map((e) => e.value instanceof Uint8Array),
      [true, true, true],
    );
    const now = Date.now;
    t.mock.method(Date, "now", () => now() + 3_600_000); // an older task is snoozed for longer
    await client.work(type, { maxTasks: 1, stopOn: [] });
    const { state, errors, runAt, enqueuedAt } = await client.get(id);
    assert.deepEqual([state, errors, Number(runAt) - Number(enqueuedAt) >= 300_000], ["scheduled", [], true]);
    keyed.close();
  });

  it("are retried and rewound in the handler's order, like in the test client", async (t) => {
    const memory = new TestClient();
    for (const c of [client, memory]) {
      let charges = 0;
      const child = task("parcel", { maxAttempts: 1 }, () => assert.fail());
      const order = task("order", { queue: "order" }, async () => {
        await steps.run("charge", () => assert.ok(++charges > 1), { maxAttempts: 1 });
        await steps.wait("approval");
        await steps.timer("unused", "1h");
        await (await steps.spawn("parcel", child)).result();
      });
      const { id } = await c.enqueue(order);
      await c.signal(id, "approval");
      const worker = c === client ? start(t, client, [order, child], { queues: "order" }) : undefined;
      const fail = async () => {
        await memory.run([order, child]);
        assert.equal((await c.wait(id)).state, "dead_letter");
      };
      await fail();
      await c.retry(id);
      await fail();
      const parcel = (await c.steps(id)).at(-1)?.childId ?? "";
      await c.retryFromStep(id, "approval");
      await c.signal(id, "approval");
      await fail();
      assert.deepEqual([charges, (await c.get(parcel)).state], [2, "cancelled"]);
      await worker?.stop();
    }
  });

  it("reopen only the unhandled failures of a dead letter, like the test client", async (t) => {
    const memory = new TestClient();
    for (const c of [client, memory]) {
      let broken = true;
      const child = task("flaky", { maxAttempts: 1 }, () => (broken ? assert.fail() : "fixed"));
      const parent = task("reopen", { queue: "reopen" }, async () => {
        const first = await steps.wait("handled", 1).catch(() => "timed out");
        return [first, await (await steps.spawn("child", child)).result()];
      });
      const worker = c === client ? start(t, client, [parent, child], { queues: "reopen" }) : undefined;
      const { id } = await c.enqueue(parent);
      await memory.run([parent, child], { scheduled: true });
      assert.equal((await c.wait(id)).state, "dead_letter");
      const before = (await c.steps(id)).map((e) => e.number);
      broken = false;
      await c.retry(id);
      await memory.run([parent, child], { scheduled: true });
      assert.deepEqual(
        [await c.result(id), (await c.steps(id)).map((e) => e.number)],
        [["timed out", "fixed"], before],
      );
      await worker?.stop();
    }
  });

  it("let a member add tasks to its closed batch", async (t) => {
    const type = task<number, void>("member", { queue: "member" });
    const batch = await client.batches.create();
    await client.enqueue(type, 2, { inBatch: batch.id });
    await client.batches.close(batch.id);
    await assert.rejects(client.enqueue(type, 0, { inBatch: batch.id }), { code: "batch_closed" });
    const member = handle(type, async (n, t) => {
      if (n === 2) await client.enqueue(type, 1, { inBatch: t.batchId });
      if (n === 1) await client.enqueueMany([type.of(0, { inBatch: t.batchId })]);
    });
    start(t, client, member);
    assert.equal((await client.batches.wait(batch.id)).completed, 3);
  });
});

describe("steps in tests", () => {
  const double = task("double", (n: number) => 2 * n);
  const order = task("order", async () => {
    await steps.sleep("cool off", "7d");
    const by = await steps.wait("approval", "3d").catch((e) => (e instanceof SignalTimeout ? "nobody" : e));
    return [by, await (await steps.spawn("double", double, 2)).result()];
  });

  it("skip time, inject signals and run children in runTask", async () => {
    const approved = await runTask(order, undefined, { signals: { approval: "ada" }, children: [double] });
    assert.deepEqual(approved.result, ["ada", 4]);
    assert.deepEqual(
      approved.steps?.map((e) => e.name),
      ["approval", "cool off", "double"],
    );
    assert.deepEqual((await runTask(order, undefined, { children: [double] })).result, ["nobody", 4]);
    assert.equal((await runTask(order)).outcome, "suspended");
  });

  it("follow the test client's clock", async () => {
    const client = new TestClient();
    const { id } = await client.enqueue(order);
    const run = async () => (await client.run([order, double]))[0]?.reason;
    assert.equal(await run(), "sleeping");
    client.advance("6d");
    assert.deepEqual(await client.run(order), []);
    client.advance("1d");
    assert.equal(await run(), "waiting_for_signal");
    client.advance("3d");
    await assert.rejects(client.signal(id, "approval"), { code: "signal_too_late" });
    await run();
    assert.deepEqual(await client.result(id), ["nobody", 4]);
    const { newId = "" } = await client.retryFromStep(id, "approval", { unfinishedOnly: false });
    await client.signal(newId, "approval", "ada");
    await client.run(order);
    await client.cancel(newId);
    assert.deepEqual(
      (await client.enqueued(double)).map((t) => t.reason),
      [undefined, "parent_cancelled"],
    );
  });

  it("replay a signal after the step during which it arrived", async (t) => {
    t.mock.method(Date, "now", () => 1e12); // the step then seems to have begun before all other events
    const client = new TestClient();
    const winners: unknown[] = [];
    const type = task("unseen", async (_, { id }) => {
      const stop = await steps.signal("stop");
      const work = () => client.signal(id, "stop", "signal").then(() => pause(5, "step"));
      winners.push(await Promise.race([stop.result(), steps.run("work", work)]));
      await steps.sleep("resume", "1h");
    });
    await client.enqueue(type);
    await client.run(type, { scheduled: true });
    assert.deepEqual([winners.length > 1, winners.includes("signal")], [true, false]);
  });

  it("restart the losers of a race that is retried", async () => {
    const race = task("race", async () => {
      const handles = [await steps.timer("reminder", "1d"), await steps.signal("approval")];
      return (await steps.first("race", handles)).name;
    });
    const client = new TestClient();
    const { id } = await client.enqueue(race);
    await client.run(race);
    await client.signal(id, "approval");
    await client.run(race);
    const { newId = "" } = await client.retryFromStep(id, "approval", { unfinishedOnly: false });
    await client.run(race);
    assert.equal((await client.get(newId)).reason, "waiting_for_signal");
  });

  it("compensate as in the guide, and ship again only after a retry from that step", async () => {
    const calls: string[] = [];
    const ship = () => assert.ok(calls.push("ship") > 6, "no carrier");
    const refund = () => calls.push("refund");
    const order = task("order", example("steps-cancel", "purchase", { charge: () => {}, ship, refund }, 7));
    const client = new TestClient();
    const { id } = await client.enqueue(order);
    const run = async () => {
      await client.run(order, { scheduled: true });
      return `${calls} ${(await client.get(id)).state}`;
    };
    assert.equal(await run(), "ship,ship,ship,ship,ship,refund dead_letter");
    await client.retry(id);
    assert.equal(await run(), "ship,ship,ship,ship,ship,refund dead_letter");
    await client.retryFromStep(id, "ship");
    assert.equal(await run(), "ship,ship,ship,ship,ship,refund,ship completed");
  });

  it("wait for a step's backoff, or as long as its error asks", async () => {
    const client = new TestClient();
    const errors = [new Error("busy"), new RetryAfter("busy", "1d"), new Snooze("1h"), new Error("busy")];
    const work = () => Promise.reject(errors.shift());
    const type = task("backoff", () => steps.run("a", work, { maxAttempts: 4, backoff: { delays: ["1m", "1h"] } }));
    const { id } = await client.enqueue(type);
    const seen: unknown[] = [];
    for (let i = 0; i < 4; i++) {
      await client.run(type);
      const [sleep, step] = await client.steps(id);
      seen.push([
        sleep?.name,
        Math.round((Number(sleep?.deadline) - Number(sleep?.startedAt)) / 60_000),
        step?.attempt,
      ]);
      client.advance("1d");
    }
    assert.deepEqual(seen, [
      ["a (retry)", 1, 1],
      ["a (retry)", 1440, 2],
      ["a (retry)", 1440, 2],
      ["a (retry)", 60, 3],
    ]);
  });

  it("do not complete a handler that swallows a shutdown", async () => {
    const careless = task("careless", async () => {
      const cursor = await steps.checkpoint("cursor", 0);
      await steps.run("a", () => {}).catch(() => {});
      await cursor.save(1).catch(() => {});
    });
    const { outcome, steps: journal } = await runTask(careless, undefined, { stop: "shutdown" });
    assert.deepEqual([outcome, journal], ["released", undefined]);
  });

  it("do not record a snooze as a failure", async () => {
    const busy = task("busy", () => steps.run("a", () => Promise.reject(new Snooze("1m"))).catch(() => {}));
    assert.equal((await runTask(busy)).steps, undefined);
  });

  it("work in middleware", async () => {
    const client = new TestClient();
    const { id } = await client.enqueue(double, 1);
    const middleware = [
      (_: unknown, __: unknown, next: () => Promise<unknown>) => next().finally(() => steps.sleep("after", "1h")),
    ];
    await client.run(double, { middleware, scheduled: true });
    assert.deepEqual([await client.result(id), (await client.steps(id))[0]?.state], [2, "done"]);
  });

  it("are refused outside a handler", () =>
    assert.rejects(
      steps.run("a", () => 1),
      /only be used in a task's handler/,
    ));

  it("return any value unchanged, in the first run and in the replay", async () => {
    const { value } = fc.letrec<{ value: unknown }>((tie) => ({
      value: fc.oneof(
        { maxDepth: 3 },
        fc.constantFrom(null, true, "2026-01-01T00:00:00Z"),
        fc.string({ unit: "binary" }),
        fc.double({ noNaN: true, noDefaultInfinity: true }),
        fc.bigInt(),
        fc.date({ noInvalidDate: true }),
        fc.uint8Array(),
        fc.uint8Array().map((bytes) => Buffer.from(bytes)),
        fc.array(tie("value")),
        fc.dictionary(fc.constantFrom("rowlock.types", "value", "date", "0"), tie("value"), { noNullPrototype: true }),
      ),
    }));
    const roundTrip = async (v: unknown): Promise<void> => {
      const seen: unknown[] = [];
      const type = task("value", async () => {
        seen.push(await steps.run("v", () => v));
        await steps.sleep("replay", "1h");
      });
      await runTask(type);
      assert.deepEqual(seen, [v, v]);
    };
    await fc.assert(fc.property(value, roundTrip), { seed: 1, numRuns: 300 });
  });
});
