// Circuit breakers, giveUpAfter and cost.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Outbox, RetryAfter, steps, type TaskOptions, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile();

const HOUR = 3_600_000;
const sendCode = task("sendCode", { giveUpAfter: "1h", cost: 40 }, () => {});
const logIn = task("logIn", { maxAttempts: 1 }, async () => (await steps.spawn("code", sendCode, undefined)).id);

describe("giveUpAfter and cost", () => {
  it("are taken from a task's definition", async () => {
    const parent = await client.enqueue(logIn);
    await client.work(logIn, { maxTasks: 1, stopOn: [] });
    await client.schedules.put("codes", "@yearly", sendCode.of());
    const ids = {
      task: (await client.enqueue(sendCode)).id,
      child: await client.result(parent),
      workflow: (await client.workflows.enqueue("codes", { a: sendCode.of() })).taskIds.a,
      schedule: (await client.schedules.trigger("codes")) ?? "",
    };
    for (const [source, id] of Object.entries(ids)) {
      const { giveUpAfter, giveUpAt, cost, enqueuedAt } = await client.get(id);
      assert.deepEqual([giveUpAfter, giveUpAt, cost], [HOUR, new Date(Number(enqueuedAt) + HOUR), 40], source);
    }
  });

  it("name their ranges if they are invalid", async () => {
    const refused = async (options: TaskOptions, message: RegExp): Promise<void> => {
      const invalid = sendCode.of(undefined, options);
      await assert.rejects(client.enqueue(invalid), { code: "invalid", message });
      await assert.rejects(new Outbox().statement(invalid), { code: "invalid", message });
    };
    for (const cost of [0, -1, 1.5, 2 ** 32, Number.NaN]) await refused({ cost }, /cost .*1 to 1,000,000/);
    for (const giveUpAfter of [0, -1, "-5m", "36501d"] as const)
      await refused({ giveUpAfter }, /giveUpAfter must be above 0 and at most 100 years/);
  });
});

it("a retry delay beyond the servers' limit makes a dead letter with the handler's error", async () => {
  const throttled = task("throttled", { queue: "throttled" }, () => {
    throw new RetryAfter(new RangeError("429 from the mail service"), 1e15);
  });
  const receipt = await client.enqueue(throttled);
  await client.work(throttled, { maxTasks: 1, stopOn: [], recordErrorTypes: true });
  const message = /100 years.*429 from the mail service/;
  await assert.rejects(client.result(receipt), { reason: "failed", message, errorType: "RangeError" });
});

it("the result of a task that gave up rejects with its newest error", async (t) => {
  const { id } = await client.wait(await client.enqueue("x", undefined, { queue: "idle", giveUpAfter: 1 }));
  const { task: expired } = await client.call<{ task: object }>("GET", `/tasks/${id}`);
  // With real errors, the test would depend on attempts that start within the period.
  const older = { at: "2030-01-01T00:00:00Z", message: "older" };
  const newer = { at: "2030-01-02T00:00:00Z", message: "newer [error type: RangeError]" };
  for (const errors of [
    { errors: [], step_errors: [newer] },
    { errors: [older], step_errors: [newer] },
    { errors: [newer], step_errors: [older] },
  ]) {
    const body = { done: true, task: { ...expired, ...errors } };
    const own = await throughProxy(t, server, () => ({ status: 200, body }));
    await assert.rejects(own.result(id), { reason: "expired", message: /newer/, errorType: "RangeError" });
  }
});

describe("an open breaker", () => {
  for (const [mode, target] of [
    ["kind", { kind: "call" }],
    ["key", { fairKey: "acme" }],
  ] as const) {
    it(`of a ${mode} is listed until it is lifted`, async () => {
      const queue = `by-${mode}`;
      const { queues } = client;
      assert.equal((await queues.set(queue, { breaker: mode })).settings.breaker, mode);
      const call = task("call", { queue, fairKey: "acme", maxAttempts: 1 }, () => Promise.reject(new Error("down")));
      for (let i = 0; i < 5; i++) await client.enqueue(call);
      await client.work(call, { maxTasks: 5, stopOn: [] });

      const { openBreakers } = await queues.get(queue);
      assert.equal(openBreakers?.count, 1);
      const views = [...openBreakers.first, ...(await queues.breakers(queue))];
      for await (const { breaker } of queues.keys(queue, { only: "breaker" })) if (breaker) views.push(breaker);
      assert.equal(views.length, mode === "key" ? 3 : 2);
      for (const breaker of views) {
        assert.deepEqual(breaker.target, target);
        assert.deepEqual(breaker.openedAt, (await client.get(breaker.taskId)).finishedAt);
        assert.match(breaker.lastError ?? "", /down/);
      }

      assert.equal(await queues.lift(queue, target), true);
      assert.equal((await queues.get(queue)).openBreakers, undefined);
      assert.equal((await queues.set(queue, { breaker: "off" })).settings.breaker, undefined);
    });
  }
});

describe("a refusal", () => {
  it("of the test client names the test server", async () => {
    const double = new TestClient();
    await double.enqueue("x");
    await assert.rejects(double.queues.set("default", { breaker: "kind" }), /useServer/);
    await assert.rejects(double.queues.breakers("default"), /useServer/);
  });
});
