// Delays that have passed, and lists of IDs of any length.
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
