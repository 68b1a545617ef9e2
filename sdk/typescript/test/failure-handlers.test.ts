// Failure handlers, on a real server and in the test client.
import assert from "node:assert/strict";
import { once } from "node:events";
import { it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import {
  type Client,
  type Failure,
  failureHandler,
  keyringOf,
  Permanent,
  sandboxed,
  steps,
  type TaskInfo,
  task,
  type Worker,
} from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { z } from "zod";
import { cancel, refund, refundFailed } from "./failure-handlers-handler.ts";
import { crash, serverForFile } from "./server.ts";

const codec = keyringOf(
  "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c",
);
const { client: real } = await serverForFile({ config: { logger: null, codec } });

interface Charge {
  name: string;
  day: Date;
}

const day = new Date(5);
let handled: { payload: Charge; failure: Failure; labels: object }[] = [];

const chargeFailed = failureHandler("charge_failed", (payload: Charge, { failure, labels }) => {
  handled.push({ payload, failure, labels });
});
const options = { queue: "billing", maxAttempts: 2, backoff: { delays: [0] }, labels: { tenant: "acme" } };
const charge = task("charge", { ...options, onFailure: chargeFailed }, ({ name }: Charge) => {
  throw name === "failed" ? new Permanent("declined") : new Error("down");
});
const order = task("order", { queue: "billing" }, async () => {
  await steps.spawn("charge", charge, { name: "child", day });
  await steps.wait("never");
});

function start(t: TestContext, worker: Worker): Worker {
  const end = worker.run();
  t.after(() => worker.stop().then(() => end));
  return worker;
}

async function listed(client: Client, queue: string, state: TaskInfo["state"], least = 0): Promise<TaskInfo[]> {
  for (; ; await pause(5)) {
    const found: TaskInfo[] = [];
    for await (const { id } of client.list({ queue, states: [state] })) found.push(await client.get(id));
    if (found.length >= least) return found;
  }
}

/** Enqueues a task for each way to fail, and each source. Returns the reasons and errors that their handlers must get. */
async function enqueueCases(client: Client): Promise<Record<string, unknown[]>> {
  handled = [];
  const failed = await client.enqueue(charge, { name: "failed", day });
  await client.enqueue(charge, { name: "exhausted", day });
  await client.enqueue(charge, { name: "dependent", day }, { dependsOn: [failed.id] });
  const blocker = await client.enqueue("blocker", undefined, { queue: "unserved" });
  const expired = await client.enqueue(charge, { name: "expired", day }, { ttl: 1, dependsOn: [blocker.id] });
  while ((await client.get(expired.id)).state !== "dead_letter") await pause(5);
  await client.schedules.put("yearly", "@yearly", charge.of({ name: "schedule", day }));
  await client.schedules.trigger("yearly");
  await client.enqueue(charge, { name: "batch", day }, { inBatch: (await client.batches.create()).id });
  await client.enqueue(order);
  const exhausted = ["attempts_exhausted", "Error"];
  return {
    ...{ exhausted, schedule: exhausted, batch: exhausted, child: exhausted },
    failed: ["failed", "declined"],
    dependent: ["dependency_failed", undefined],
    expired: ["expired", undefined],
  };
}

/** Checks that each dead letter has one task of the handler, which has run, and that a second death has another. */
async function check(client: Client, expected: Record<string, unknown[]>, run: () => unknown): Promise<void> {
  const names = Object.keys(expected);
  await run();
  await listed(client, "billing", "completed", names.length);
  const got = handled.map(({ payload, failure }) => [payload.name, [failure.reason, failure.error]]);
  assert.deepEqual(got.sort(), Object.entries(expected).sort());
  for (const { payload, failure, labels } of handled) {
    const dead = await client.get(failure.taskId);
    assert.deepEqual([dead.state, dead.payload, dead.onFailure], ["dead_letter", payload, { kind: "charge_failed" }]);
    assert.deepEqual([failure.kind, failure.queue, payload.day, labels], ["charge", "billing", day, options.labels]);
  }
  await client.retry(handled.find(({ payload }) => payload.name === "failed")?.failure.taskId as string);
  await run();
  const done = await listed(client, "billing", "completed", names.length + 1);
  assert.deepEqual(done.map((t) => t.failure && (t.payload as Charge).name).sort(), [...names, "failed"].sort());
  assert.deepEqual(await listed(client, "billing", "pending"), []);
}

it("runs the handler once for each dead letter, with its encrypted payload", { timeout: 120_000 }, async (t) => {
  await real.enqueue(charge, { name: "poison", day }, { maxWorkerDeaths: 1 });
  await crash(real, "billing");
  const expected = { ...(await enqueueCases(real)), poison: ["poison", "killed"] };
  start(t, real.worker([charge, order], { stopOn: [] }));
  await check(real, expected, () => {});

  // An ordinary task must not get the plaintext of another kind.
  const ordinary = task("ordinary", { queue: "other" }, (_: unknown) => {});
  start(t, real.worker(ordinary, { stopOn: [] }));
  await real.enqueue(charge, { name: "failed", day }, { onFailure: { kind: "ordinary", queue: "other" } });
  await listed(real, "other", "dead_letter", 1);
});

it("does the same in the test client", { timeout: 120_000 }, async (t) => {
  const client = new TestClient({ codec });
  await check(client, await enqueueCases(client), () => client.run([charge, order], { throwErrors: false }));
  client.clear();
  const expected = await enqueueCases(client);
  start(t, client.worker([charge, order], { stopOn: [] }));
  await check(client, expected, () => {});
});

it("corrects the encrypted payload of a handler's task", { timeout: 120_000 }, async () => {
  await real.wait(await real.enqueue(charge, { name: "old", day }, { queue: "idle", ttl: 1 }));
  const [{ id }] = (await listed(real, "idle", "pending", 1)) as [TaskInfo];
  await real.correct([{ id, payload: { name: "new", day } }]);
  assert.deepEqual((await real.get(id)).payload, { name: "new", day });
});

it("works in sandboxes", { timeout: 120_000 }, async (t) => {
  const module = new URL("failure-handlers-handler.ts", import.meta.url);
  await real.enqueue(cancel);
  const worker = real.worker([sandboxed(cancel, module), refund, sandboxed(refundFailed, module)], { stopOn: [] });
  const [{ id }] = await once(start(t, worker), "completed");
  assert.deepEqual(await real.result(id), [5, "declined"]);
});

it("chooses among handlers of one kind by the failed task", { timeout: 120_000 }, async () => {
  const kind = refundFailed.kind;
  const failing = (name: string, onFailure: { kind: string }) =>
    task(name, { queue: "alike", onFailure }, (_: Date) => {
      throw new Permanent("declined");
    });
  const sales = failureHandler(kind, () => "sales");
  const invoices = failureHandler(kind, { payload: z.date().transform(Number) }, (time) => time);
  const quotes = failureHandler(kind, { queue: "alike" }, () => "quotes");
  const refunds = sandboxed(refundFailed, new URL("failure-handlers-handler.ts", import.meta.url));
  const tasks = [
    failing("sale", sales),
    failing("invoice", invoices),
    failing("quote", quotes),
    failing("refund", refunds),
    failing("other", { kind }),
  ];
  async function results(client: Client, run: () => Promise<unknown>): Promise<unknown[]> {
    const receipts = [];
    for (const type of tasks) receipts.push(await client.enqueue(type, day));
    await run();
    const done = await listed(client, "alike", "completed");
    return receipts.map(({ id }) => done.find((t) => t.failure?.taskId === id)?.result);
  }

  const memory = new TestClient();
  const config = { maxTasks: 2 * tasks.length, stopOn: [] };
  for (const { served, want } of [
    { served: tasks, want: ["sales", 5, "quotes", [5, "declined"], "sales"] },
    { served: [...tasks, invoices], want: [5, 5, 5, 5, 5] },
  ]) {
    assert.deepEqual(await results(real, () => real.work(served, config)), want);
    assert.deepEqual(await results(memory, () => memory.run(served)), want);
  }
});

it("gives a handler's task to no worker for all kinds", async () => {
  const client = new TestClient();
  const any = task("", (_: unknown) => {
    throw new Permanent("declined");
  });
  await client.enqueue("job", undefined, { onFailure: "job_failed" });
  await client.run(any);
  await client.work(any, { untilEmpty: true, stopOn: [] });
  await client.assertEnqueued("job_failed", undefined, { state: "pending" });
  assert.throws(() => client.worker([any, chargeFailed]), /a worker for all kinds/);
});

it("reports mistakes", async () => {
  const client = new TestClient();
  await assert.rejects(client.enqueue(chargeFailed, { name: "a", day }), /cannot enqueue the failure handler/);
  await assert.rejects(client.enqueue(order, undefined, { onFailure: charge }), /onFailure takes/);
  await assert.rejects(client.enqueue(order, undefined, { onFailure: "order" }), /must differ/);
  assert.equal((await runTask(chargeFailed, { name: "a", day })).outcome, "permanent");
  assert.throws(() => failureHandler("f", { maxAttempts: 2 } as object, () => {}), /"maxAttempts".*queue set/);

  const failure = { taskId: "1", kind: "k", queue: "q", reason: "failed" } as const;
  const parsing = failureHandler("parsing", { payload: z.string().transform(Number) }, (n) => n + 1);
  assert.equal((await runTask(parsing, "1", { failure })).result, 2);
  // @ts-expect-error the handler takes another payload
  task("typed", { onFailure: chargeFailed }, (_: number) => {});
  task("typed", { onFailure: failureHandler("for_any_payload", () => {}) }, (_: number) => {}).of(1);
  task("typed", { payload: z.string(), onFailure: parsing }, () => {}).of("1");
});
