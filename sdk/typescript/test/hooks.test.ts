// Middleware, events, stopping, declared schedules and unknown options.
import assert from "node:assert/strict";
import { type EventEmitter, once } from "node:events";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client, handle, Outbox, Permanent, Snooze, schedule, steps, task, type WorkerMiddleware } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { z } from "zod";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile();

describe("a worker", { timeout: 120_000 }, () => {
  it("runs middleware around enqueueing and handling", async () => {
    const own = server.client({
      middleware: [(t) => ({ ...t, options: { ...t.options, labels: { tenant: "acme" } } })],
    });
    const wrap =
      (name: string): WorkerMiddleware =>
      async (_, __, next) =>
        `${name}(${await next()})`;
    const giveUp: WorkerMiddleware = (_, __, next) => next().catch((e) => Promise.reject(new Permanent(e)));
    const greet = task("greet", { queue: "wrapped" }, (name: string, t) => {
      if (!name) throw new Error("no name");
      return `${name}@${t.labels.tenant}`;
    });
    const { taskIds } = await own.workflows.enqueue("w", { good: greet.of("ada"), bad: greet.of("") });
    await own.work(greet, { middleware: [wrap("outer"), wrap("inner"), giveUp], maxTasks: 2, stopOn: [] });
    assert.equal(await own.result(taskIds.good), "outer(inner(ada@acme))");
    assert.equal((await own.get(taskIds.bad)).state, "dead_letter");
    own.close();
  });

  it("emits events, and survives listeners that throw", async () => {
    const act = task("act", { queue: "events", maxAttempts: 2, backoff: { delays: ["1ms"] } }, (how: string, t) => {
      if (how === "fail") throw new Error("no");
      if (how === "snooze") throw new Snooze("1h");
      t.progress(50, "half");
      return 7;
    });
    const events: string[] = [];
    const worker = client.worker(act, { maxTasks: 4, stopOn: [] });
    worker.on("completed", () => assert.fail("a listener's bug"));
    worker.on("active", (t) => events.push(`active ${t.attempt}`));
    worker.on("progress", (_, percent, message) => events.push(`progress ${percent} ${message}`));
    worker.on("completed", (_, result) => events.push(`completed ${result}`));
    worker.on("failed", (_, error, final) => events.push(`failed ${error} ${final}`));
    worker.on("snoozed", (_, delay) => events.push(`snoozed ${delay}`));
    await client.enqueueMany(["complete", "fail", "snooze"].map((how) => act.of(how)));
    await worker.run();
    const expected =
      "active 1,active 1,active 1,active 2,completed 7,failed Error: no false,failed Error: no true,progress 50 half,snoozed 3600000";
    assert.equal(events.sort().join(), expected);
  });

  it("has finished its tasks when stop resolves, and can be stopped by a handler", async () => {
    const slow = task("slow", { queue: "stops" }, () => pause(200));
    const receipt = await client.enqueue(slow);
    const worker = client.worker(slow, { stopOn: [] });
    const active = once(worker, "active");
    void worker.run();
    await active;
    await worker.stop();
    assert.equal(worker.stats.completed, 1);
    assert.equal((await client.get(receipt)).state, "completed");

    const quit = task("quit", { queue: "stops" }, (): Promise<void> => quitter.stop());
    const quitter = client.worker(quit, { gracePeriod: "1h", stopOn: [] });
    await client.enqueue(quit);
    assert.equal(await quitter.run(), "stopped");
  });

  it("ends and releases its tasks when its client is closed", async () => {
    const own = server.client();
    const wait = task("wait", { queue: "closed" }, (_: undefined, t) =>
      pause(600_000, undefined, { signal: t.signal }),
    );
    const receipt = await client.enqueue(wait);
    const worker = own.worker(wait, { gracePeriod: "1h", stopOn: [] });
    worker.on("active", () => own.close());
    assert.equal(await worker.run(), "stopped");
    const t = await client.get(receipt);
    assert.deepEqual([t.state, t.attempt], ["pending", 0]);
  });

  it("records the stack and causes of an error, but not its other properties", async () => {
    const hook = task("hook", { queue: "stacks", maxAttempts: 1 }, function callTheShop() {
      throw new TypeError("fetch failed", {
        cause: Object.assign(new AggregateError([new Error("ECONNREFUSED")]), { token: "secret" }),
      });
    });
    const receipt = await client.enqueue(hook);
    await client.work(hook, { maxTasks: 1, stopOn: [] });
    assert.equal((await client.get(receipt)).errors[0]?.message, "fetch failed: ECONNREFUSED");
    let output = "";
    for await (const chunk of client.output(receipt, { follow: true })) output += chunk.text;
    assert.match(output, /^TypeError: fetch failed\n +at .*callTheShop.*Caused by: AggregateError/s);
    assert.doesNotMatch(output, /secret/);
  });

  it("returns results with the dates, bigints and bytes of their receipt's schema", async () => {
    const value = { at: new Date(5), n: 7n, data: new Uint8Array([1, 255]) };
    const result = z.object({ at: z.date(), n: z.bigint(), data: z.instanceof(Uint8Array) });
    const typed = task("typed", { queue: "typed", result }, () => value);
    const loose = task("loose", { queue: "typed" }, () => ({ a: 1, b: 2 }));
    const one = await client.enqueue(typed);
    const [many = ""] = await client.enqueueMany([typed.of()]);
    const narrow = await client.enqueue(task("loose", { queue: "typed", result: z.object({ a: z.number() }) }));
    const wrong = await client.enqueue(task("loose", { queue: "typed", result }));
    await client.work([typed, loose], { maxTasks: 4, stopOn: [] });
    assert.deepEqual(await client.result(one), value);
    assert.deepEqual(await client.result(one, { type: typed }), value);
    assert.deepEqual((await client.wait(many)).result, value);
    assert.deepEqual((await client.get(many)).result, value);
    assert.deepEqual((await runTask(typed)).result, value);
    assert.deepEqual(await client.result(narrow), { a: 1, b: 2 });
    assert.deepEqual(await client.result(wrong), { a: 1, b: 2 });
  });

  it("gives a schedule a deadline, and reads its health", async () => {
    const report = task("report", { queue: "reports", maxAttempts: 1 }, (fails: boolean) => assert(!fails));
    const names = ["health-good", "health-bad"];
    for (const name of names) {
      await client.schedules.put(name, "@yearly", report.of(name === "health-bad"), { deadline: "2h" });
      await client.schedules.trigger(name);
    }
    await client.work(report, { maxTasks: 2, stopOn: [] });
    const { deadline, health } = await client.schedules.get("health-good");
    assert.deepEqual(
      [deadline, health?.verdict, health?.lastSuccess?.endedAt instanceof Date],
      [7_200_000, "ok", true],
    );
    const unhealthy = [];
    for await (const s of client.schedules.list("health-", { unhealthy: true }))
      unhealthy.push([s.name, s.health?.verdict]);
    assert.deepEqual(unhealthy, [["health-bad", "failing"]]);
    for (const name of names) await client.schedules.delete(name);
  });

  it("says which ticks of a backfill had already fired", async () => {
    const close = task("close", { queue: "books" }, () => {});
    await client.schedules.put("books", "@yearly", close.of());
    const [from, to] = [new Date("2020-01-01"), new Date("2021-01-01")];
    await client.schedules.backfill("books", { from: to, to });
    const preview = await client.schedules.backfill("books", { from, to, dryRun: true });
    assert.deepEqual(
      preview.map((tick) => tick.history),
      ["unknown", "fired"],
    );
    for (const rerun of [false, true]) {
      const [tick] = await client.schedules.backfill("books", { from: to, to, rerun });
      assert.deepEqual([tick?.skipped, Boolean(tick?.taskId)], [!rerun, rerun]);
    }
    await client.schedules.delete("books");
  });

  it("creates declared schedules, keeps an operator's pause, and prunes by prefix", async () => {
    const tick = task("tick", { queue: "ticks" }, (_: undefined, t) => t.schedule);
    const declared = [schedule("shop-tick", "@every 1s", tick.of())];
    await client.work(tick, { schedules: declared, maxTasks: 1, stopOn: [] });
    await client.schedules.pause("shop-tick");
    for (const name of ["shop-old", "other"]) await client.schedules.put(name, "@yearly", tick.of());
    assert.deepEqual(await client.schedules.sync(declared, { prune: "shop-" }), { deleted: ["shop-old"] });
    const left = [];
    for await (const s of client.schedules.list()) left.push(`${s.name} ${s.paused}`);
    assert.deepEqual(left, ["other false", "shop-tick true"]);
    await assert.rejects(client.schedules.sync(declared, { prune: "" }), /name prefix/);
    await assert.rejects(client.schedules.sync([...declared, ...declared]), /declared twice/);
    await assert.rejects(client.work(tick, { schedules: [schedule("bad", "never", tick.of())], stopOn: [] }), /never/);
  });
});

describe("an unknown option", () => {
  const t = task("t", () => {});

  it("is refused with the names of the known options, unless it has no value", async () => {
    const client = new TestClient({ colour: undefined, size: null } as object);
    const misspelled = client.retry("0000000000001", { keep_dependencies: false } as object);
    await assert.rejects(misspelled, /"keep_dependencies": the options are .*keepDependencies/);
    await client.enqueue(task("t", { colour: null } as object), undefined, {
      size: undefined,
      debounce: false,
    } as object);
  });

  it("is refused by each call, by its name", async () => {
    const client = new TestClient();
    const calls: [string, unknown[]][] = [
      ["queues.list batches.list workflows.list", []],
      ["cancel retry reset explain queues.get queues.holds queues.pause queues.resume queues.drain", ["A"]],
      ["schedules.get schedules.history schedules.pause schedules.resume schedules.trigger", ["A"]],
      ["batches.get batches.close batches.cancel workflows.get workflows.tasks workflows.cancel", ["A"]],
      ["operations.get operations.wait operations.abort", ["A"]],
      ["enqueueMany correct schedules.sync", [[]]],
      ["list watch batches.create", [{}]],
      ["move retryFromStep retryOnlyStep waitUntilLeft", ["A", "b"]],
      ["reschedule queues.set queues.lift workflows.enqueue", ["A", {}]],
      ["signal completeStep", ["A", "b", 1]],
      ["queues.setKeyLimits", ["A", "b", {}]],
    ];
    for (const [names, args] of calls) {
      for (const name of names.split(" ")) {
        const [method = "", service] = name.split(".").reverse();
        const owner = service ? Reflect.get(client, service) : client;
        const call = async () => {
          const result = owner[method](...args, { colour: "red" });
          await (result.next?.() ?? result);
        };
        await assert.rejects(call, { code: "invalid", message: new RegExp(`^${name} has no option "colour"`) });
      }
    }
  });

  it("is refused by every call, as are options in the wrong place", async () => {
    const odd = { colour: "red" } as never;
    // biome-ignore lint/suspicious/noExplicitAny: these are the calls of a program without types
    const calls: ((c: any) => unknown)[] = [
      ...["get", "wait", "result", "steps", "cancel", "retry", "reset"].map(
        (m) => (c: Client) => Reflect.get(c, m).call(c, "A", odd),
      ),
      (c) => c.output("A", odd).next(),
      (c) => c.list({}, odd).next(),
      (c) => c.watch({}, odd),
      (c) => c.correct([{ id: "A", delay: "1h" }]),
      (c) => c.signal("A", "s", 1, odd),
      (c) => c.signal({ unique: "k", queueName: "q" }, "s"),
      (c) => c.queues.pause("q", odd),
      (c) => c.batches.wait("A", { timeout: "1s" }),
      (c) => c.schedules.sync([], { prefix: "shop-" }),
      (c) => c.schedules.putBatch("s", "@daily", { idleTimeout: "1h" }, [t.of()]),
      (c) => c.enqueue(t, undefined, 5_000),
      (c) => c.enqueue(t, undefined, new Map([["delay", "1h"]])),
      (c) => c.enqueue(t.of(), undefined, { delay: "1h" }),
      (c) => c.enqueue(t, undefined, { debounce: { key: "k", delay: "1h" }, uniqueMode: "replace" }),
      () => new Client("tasks.example.com" as never),
      () => Reflect.apply(task, undefined, ["t", () => {}, { queue: "q" }]),
      () => Reflect.apply(handle, undefined, [t, () => {}, { queue: "q" }]),
      () => Reflect.apply(Outbox.prototype.statement, new Outbox(), [t.of(), { delay: "1h" }]),
      (c) => c.enqueue(t, undefined, { onFailure: { kind: "k", colour: "red" } }),
      (c) => c.worker(t, odd),
      (c) => c.worker(t).run(odd),
      (c) => c.worker(t).stop(odd),
      (c) => c.run(t, odd),
      (c) => c.schedules.put("s", "@daily", t.of(), odd),
      () => new TestClient(odd),
      () => new Snooze("1s", odd),
      () => task("t", odd, () => {}),
      () => runTask(t, undefined, odd),
    ];
    for (const [i, call] of calls.entries()) {
      const message = /has no option|takes an object|too many arguments|omit unique/;
      await assert.rejects(async () => call(new TestClient()), { code: "invalid", message }, `call ${i}: ${call}`);
    }
  });

  it("is refused by steps", async () => {
    const odd = { colour: "red" } as never;
    const calls = [
      () => steps.run("a", () => {}, odd),
      () => steps.wait("a", odd),
      () => steps.spawn("a", t, undefined, odd),
      () => steps.first("a", [steps.timer("b", 1)], odd),
      () => Reflect.apply(steps.sleep, undefined, ["a", 1, odd]),
      async () => (await steps.checkpoint("a", 0)).save(1, odd),
      async () => {
        const timer = await steps.timer("a", 1);
        await Reflect.apply(timer.result, timer, [odd]);
      },
    ];
    for (const call of calls)
      assert.match(String((await runTask(task("odd", call))).error), /has no option "colour"/, String(call));
  });

  it("differs from a known one that is inherited or unset, which keeps its value", async () => {
    class Settings {
      get queue(): string {
        return "mail";
      }
    }
    const mail = task("mail", { queue: "mail" });
    const client = new TestClient();
    const receipts = await Promise.all([
      client.enqueue(t.of(undefined, { queue: "mail" }), { queue: undefined } as object),
      client.enqueue(mail, undefined, { queue: null as never }),
      client.enqueue(t, undefined, new Settings()),
      client.enqueue(t.of(undefined, Object.create({ queue: "mail" }))),
      client.enqueue(task("t", new Settings())),
    ]);
    for (const [i, receipt] of receipts.entries()) assert.equal((await client.get(receipt)).queue, "mail", `call ${i}`);
    const labelled = await client.enqueue(t, undefined, { labels: new Map([["a", "b"]]) as never });
    assert.deepEqual((await client.get(labelled)).labels, { a: "b" });
  });

  it("is refused if it belongs to another library and would change the result", async () => {
    const client = new TestClient();
    const calls: [(options: never) => unknown, object, RegExp][] = [
      [(o) => client.enqueue(t, undefined, o), { attempts: 3 }, /use maxAttempts/],
      [(o) => client.enqueue(t, undefined, o), { backoff: 60_000 }, /delays/],
      [(o) => client.enqueue(t, undefined, o), { backoff: { type: "fixed", delay: 1 } }, /delays/],
      [(o) => client.schedules.put("s", "@daily", t.of(), o), { tz: "Asia/Tokyo" }, /use zone/],
      [(o) => client.worker(t, o), { limiter: {} }, /rate/],
      [(o) => new Client(o), { connection: {} }, /use addrs/],
      [(o) => client.enqueueMany([t.of()], o), { delay: "1h" }, /for each task/],
      [(o) => client.list(o).next(), { state: "dead_letter" }, /use states/],
      [(o) => client.watch(o), { signal: AbortSignal.abort() }, /second argument/],
      [(o) => client.schedules.put("s", o, t.of()), { every: 90_000 }, /@every 90s/],
      [(o) => client.worker(o), ["mail"], /takes task types/],
    ];
    for (const [call, options, advice] of calls) await assert.rejects(async () => call(options as never), advice);
  });
});

it("a listener for an event that workers never emit is logged", () => {
  const warnings: string[] = [];
  const worker = new TestClient({ logger: { info() {}, warn: (m) => warnings.push(m) } }).worker(task("t", () => {}));
  void once(worker, "failed");
  (worker as EventEmitter).on("stalled", () => {});
  assert.match(warnings.join(), /^rowlock: a worker never emits "stalled"; its events are [a-z, ]+$/);
});

it("a cleared TestClient forgets request IDs", async () => {
  const client = new TestClient();
  await client.enqueue("mail", 1, { requestId: "order-1" });
  client.clear();
  await client.enqueue("mail", 1, { requestId: "order-1" });
  assert.equal((await client.enqueued()).length, 1);
});

it("a TestClient's tasks have no internal fields", async () => {
  const client = new TestClient();
  assert.ok(!("given" in (await client.get(await client.enqueue("mail", 1)))));
});
