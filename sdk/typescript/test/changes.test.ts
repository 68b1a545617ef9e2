// Delays that have passed, lists of IDs of any length, pages, edits and dry runs.
import assert from "node:assert/strict";
import { it } from "node:test";
import { type Duration, RetryAfter, Snooze, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { serverForFile } from "./server.js";

const timeout = 120_000;
const { client } = await serverForFile();
const enqueue = async (queue: string, length: number): Promise<string[]> =>
  (await client.enqueueMany(Array.from({ length }, () => task("t", { queue, delay: "1h" }).of()))).map((r) => r.id);

it("takes a negative delay for now", { timeout }, async () => {
  for (const c of [client, new TestClient()]) {
    for (const delay of [-20, "-1.5h"] as const) {
      assert.equal((await c.get(await c.enqueue("t", null, { delay }))).state, "pending");
      assert.deepEqual([new Snooze(delay).delay, new RetryAfter("busy", delay).delay], [0, 0]);
      for (const to of [{ delay }, { delay, priority: 9 }]) {
        const later = await c.enqueue("t", null, { delay: "1d" });
        await c.reschedule(later, to);
        assert.ok(Number((await c.get(later)).runAt ?? 0) < Date.now() + 3_600_000);
      }
    }
    for (const delay of [Number.NaN, -Infinity, "-5", "--5s"])
      await assert.rejects(c.enqueue("t", null, { delay: delay as Duration }), /not a duration/);
  }
});

it("does nothing with an empty list", { timeout }, async () => {
  const calls = [
    client.cancel([]),
    client.retry([]),
    client.delete([]),
    client.reset([]),
    client.move("q", []),
    client.correct([]),
  ];
  assert.deepEqual((await Promise.all(calls)).flat(), []);
});

it("explains an iterator in place of a list", { timeout }, async () => {
  await assert.rejects(async () => client.retry(client.list() as never), /collect them in an array/);
});

it("takes an empty list for no filter in a watch", { timeout }, async () => {
  const [id] = await enqueue("unfiltered", 1);
  const events = client.watch({ ids: [], queue: "unfiltered", after: "oldest" });
  assert.equal((await events.next()).value?.taskId, id);
  await events.return();
});

it("changes 1,200 tasks, and repeats nothing under the same request ID", { timeout }, async () => {
  const ids = await enqueue("many", 1_200);
  const changed = ids.map((id) => ({ id }));
  assert.deepEqual(await client.move("moved", ids), changed);
  assert.deepEqual(await client.cancel(ids), changed);
  const options = { requestId: "r".repeat(64) };
  assert.deepEqual(await client.retry(ids, options), await client.retry(ids, options));
  assert.equal((await client.queues.get("moved")).pending, 1_200);
});

it("divides corrections by their size", { timeout }, async () => {
  const ids = await enqueue("large", 40);
  const changes = await client.correct(ids.map((id) => ({ id, payload: "x".repeat(150_000) })));
  assert.deepEqual(
    changes.map((c) => c.error ?? c.id),
    ids,
  );
});

it("says how far it got when a later request fails", { timeout }, async () => {
  const ids = await enqueue("partly", 1_000);
  await assert.rejects(client.retry([...ids, "x".repeat(9 << 20)]), {
    code: "unknown_outcome",
    message: /first 1000 of 1001/,
  });
});

it("watches more than 1,000 tasks, and no others", { timeout }, async () => {
  const [, ...ids] = await enqueue("watched", 1_002);
  const events = client.watch({ ids: ids.map((id) => id.toLowerCase()), after: "oldest" });
  assert.equal((await events.next()).value?.taskId, ids[0]);
  await events.return();
});

it("continues a page at its cursor", { timeout }, async () => {
  const ids = await enqueue("paged", 3);
  const first = await client.page({ queue: "paged", pageSize: 2 });
  const last = await client.page({ queue: "paged", pageSize: 2, cursor: first.nextCursor });
  const listed = [first, last].map((page) => page.tasks.map((t) => t.id));
  assert.deepEqual(listed, [ids.slice(0, 2), ids.slice(2)]);
  assert.equal(last.nextCursor, "");
  await assert.rejects(client.page({}, { cursor: first.nextCursor } as never), /first argument/);
});

it("edits a task without running it", { timeout }, async () => {
  const { id, runAt } = await client.get(await client.enqueue("t", { n: 1 }, { delay: "1d" }));
  assert.deepEqual(await client.edit([{ id, payload: { n: 2 }, priority: 9 }]), [{ id, newId: id }]);
  await assert.rejects(client.edit([{ id, priority: 1 }], { dryRun: true } as never), { code: "invalid" });
  const got = await client.get(id);
  assert.deepEqual([got.state, got.runAt, got.payload, got.priority], ["scheduled", runAt, { n: 2 }, 9]);
  await client.cancel(id);
  assert.equal((await client.edit([{ id, priority: 1 }]))[0]?.error?.code, "state");
});

it("refuses to cancel with dryRun, but not with other unknown options", { timeout }, async () => {
  const batch = await client.batches.create();
  const workflow = await client.workflows.enqueue("w", { a: task("t").of() });
  const { id } = await client.enqueue("t", null, { unique: "dry", inBatch: batch.id });
  const dry = { dryRun: true } as never;
  const refusal = { code: "invalid", message: /"dryRun", so nothing was changed/ };
  await assert.rejects(client.cancel(id, dry), refusal);
  await assert.rejects(client.cancel({ unique: "dry", dryRun: true } as never), refusal);
  await assert.rejects(client.batches.cancel(batch.id, dry), refusal);
  await assert.rejects(client.workflows.cancel(workflow.workflowId, dry), refusal);
  assert.equal((await client.get(id)).state, "pending");
  await client.cancel(id, { dryRun: false, reason: "obsolete" } as never);
  assert.equal((await client.get(id)).state, "cancelled");
});

it("refuses dryRun in every other call that changes a task", { timeout }, async () => {
  const before = await client.get(await client.enqueue("t", null, { delay: "1d" }));
  const { id } = before;
  const dry = { dryRun: true } as never;
  const calls = [
    () => client.retry(id, dry),
    () => client.reset(id, dry),
    () => client.move("other", id, dry),
    () => client.correct([{ id, priority: 1 }], dry),
    () => client.correct([{ id, priority: 1, dryRun: true } as never]),
    () => client.edit([{ id, priority: 1, dryRun: true } as never]),
    () => client.reschedule(id, {}, dry),
    () => client.reschedule(id, { priority: 1, dryRun: true } as never),
    () => client.retryFromStep(id, "a", dry),
    () => client.retryOnlyStep(id, "a", dry),
    () => client.completeStep(id, "a", 1, dry),
    () => client.signal(id, "a", 1, dry),
    () => client.send(id, "a", 1, dry),
  ];
  for (const call of calls) await assert.rejects(call, /"dryRun", so nothing was changed/, String(call));
  assert.deepEqual(await client.get(id), before);

  await client.correct([{ id, priority: 1 }], { dryRun: false, reason: "urgent" } as never);
  assert.equal((await client.get(id)).priority, 1);
});
