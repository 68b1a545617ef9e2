// Bulk operations.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Permanent, task } from "@rowlock/sdk";
import { serverForFile } from "./server.ts";

const timeout = 120_000;
const { client } = await serverForFile();
const { operations } = client;

async function deadLetters(queue: string, length: number) {
  const failing = task("failing", { queue }, () => {
    throw new Permanent("no");
  });
  await client.enqueueMany(Array.from({ length }, () => failing.of()));
  await client.work(failing, { maxTasks: length, stopOn: [] });
  return failing;
}

it("retries a delayed task only if its state is named", { timeout }, async () => {
  const queue = "retried";
  await deadLetters(queue, 2);
  const delayed = await client.enqueue("later", null, { queue, delay: "30d" });
  const { examples, ...count } = await operations.count("retry", { queue });
  assert.deepEqual([count.matched, count.complete, count.states], [2, true, { dead_letter: 2 }]);
  assert.deepEqual([examples[0]?.kind, examples[0]?.valuesOmitted], ["failing", true]);

  const options = { name: "after the fix", requestId: "once" };
  const { id } = await operations.start("retry", { queue }, options);
  const done = await operations.wait(id);
  assert.deepEqual(
    [done.state, done.changed, done.name, await delayed.state()],
    ["done", 2, options.name, "scheduled"],
  );
  assert.equal((await operations.start("retry", { queue }, options)).id, id);

  await operations.wait((await operations.start("retry", { queue, states: ["scheduled"] })).id);
  assert.equal(await delayed.state(), "pending");
});

it("skips a task whose dependency failed", { timeout }, async () => {
  const queue = "guarded";
  const { taskIds } = await client.workflows.enqueue("order", {
    charge: task("charge", { queue, ttl: 1 }).of(),
    ship: task("ship", { queue }).of(undefined, { after: ["charge"] }),
  });
  assert.equal((await client.wait(taskIds.ship)).reason, "dependency_failed");

  const selection = { queue, kind: "ship" };
  assert.equal((await operations.count("retry", selection)).dependencyFailed, 1);
  const done = await operations.wait((await operations.start("retry", selection)).id);
  assert.deepEqual([done.matched, done.changed, done.dependencyFailed], [1, 0, 1]);
  for (const [change] of [
    await client.retry([taskIds.ship], { keepDependencies: true }),
    await client.correct([{ id: taskIds.ship, priority: 9 }]),
  ]) {
    assert.equal(change?.error?.reason, "dependency_failed");
  }

  await client.correct([{ id: taskIds.ship, priority: 9 }], { keepDependencies: false });
  assert.equal((await client.get(taskIds.ship)).state, "pending");
});

it("covers all queues only on request", { timeout }, async () => {
  for (const queue of ["a", "b", "c"]) await client.enqueueMany(["old", "new"].map((k) => task(k, { queue }).of()));
  const changed = async (scope: { queue: string } | { allQueues: true }) =>
    (await operations.wait((await operations.start("delete", { ...scope, kind: "old" })).id)).changed;
  assert.deepEqual([await changed({ queue: "a" }), await changed({ allQueues: true })], [1, 2]);
  assert.equal((await operations.count("cancel", { allQueues: true, where: 'kind == "new"' })).matched, 3);
});

it("waits for a canary until it is aborted or fails", { timeout }, async () => {
  const queue = "canary";
  const failing = await deadLetters(queue, 3);
  const { id } = await operations.start("retry", { queue }, { canary: { wait: "1h", maxFailedPercent: 0 }, rate: 50 });
  const { operation } = await client.call<{ operation: Record<string, unknown> }>("GET", `/operations/${id}`);
  assert.deepEqual([operation.canary, operation.rate], [{ wait_seconds: 3600, max_failed_percent: 0 }, 50]);
  await assert.rejects(operations.wait(id, { timeout: 50 }), /has not ended/);
  await client.work(failing, { maxTasks: 1, stopOn: [] });
  assert.equal((await operations.wait(id)).state, "stopped");
  await assert.rejects(operations.abort(id), { code: "state" });

  const next = await operations.start("retry", { queue }, { canary: true });
  await operations.abort(next.id);
  assert.equal((await operations.wait(next.id)).state, "aborted");
});
