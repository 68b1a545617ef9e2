// Delays that have passed, lists of IDs of any length, pages, edits and dry runs.
import assert from "node:assert/strict";
import { once } from "node:events";
import { it } from "node:test";
import { type Client, type Duration, RetryAfter, Snooze, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { serverForFile } from "./server.ts";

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

it("refuses to cancel with dryRun", { timeout }, async () => {
  const batch = await client.batches.create();
  const workflow = await client.workflows.enqueue("w", { a: task("t").of() });
  const { id } = await client.enqueue("t", null, { unique: "dry", inBatch: batch.id });
  const dry = { dryRun: true } as never;
  const refusal = { code: "invalid", message: /no option "dryRun"/ };
  await assert.rejects(client.cancel(id, dry), refusal);
  await assert.rejects(client.cancel({ unique: "dry", dryRun: true } as never), refusal);
  await assert.rejects(client.batches.cancel(batch.id, dry), refusal);
  await assert.rejects(client.workflows.cancel(workflow.workflowId, dry), refusal);
  assert.equal((await client.get(id)).state, "pending");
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
  for (const call of calls) await assert.rejects(call, /no option "dryRun"/, String(call));
  assert.deepEqual(await client.get(id), before);
});

for (const mode of ["a server", "the test client"]) {
  it(`${mode}: a change of one task throws its error, and that of an array returns it`, { timeout }, async () => {
    const c = mode === "a server" ? client : new TestClient();
    const done = task("done", { queue: "one-or-many" }, () => {});
    const receipt = await c.enqueue(done, undefined, { unique: "done", uniqueFor: "1h" });
    await c.work(done, { maxTasks: 1, stopOn: [] });
    await assert.rejects(c.cancel({ queue: "one-or-many", unique: "done" }), { code: "state" });
    for (const verb of ["cancel", "retry"] as const) {
      await assert.rejects(c[verb](receipt), { code: "state" });
      await assert.rejects(c[verb](receipt.id), { code: "state" });
      assert.equal((await c[verb]([receipt]))[0]?.error?.code, "state");
    }
    assert.deepEqual(await c.delete(receipt), [{ id: receipt.id }]);
    await assert.rejects(c.delete(receipt), { code: "not_found" });
    assert.equal((await c.delete([receipt]))[0]?.error?.code, "not_found");

    const twice = await c.enqueue(done);
    for (const _ of [1, 2]) await c.cancel(twice);
  });
}

it("reset and move of one task throw too", { timeout }, async () => {
  await assert.rejects(client.reset(await client.enqueue("t")), { code: "state" });
  await assert.rejects(client.move("q", "0000000000ZZZ"), { code: "not_found" });
});

it("the test client refuses the same changes as a server, in every state", { timeout }, async () => {
  async function outcomes(c: Client, verb: "cancel" | "retry" | "delete"): Promise<Record<string, unknown>> {
    const act = task("act", { queue: `states-${verb}`, maxAttempts: 1 }, async (how: string, t) => {
      if (how === "fail") throw new Error("declined");
      if (how === "hang") await once(t.signal, "abort");
    });
    const worker = c.worker(act, { stopOn: [], gracePeriod: 1 });
    const running = await c.enqueue(act, "hang");
    void worker.run();
    await once(worker, "active");
    const pending = await c.enqueue("idle", null, { queue: "idle" });
    const tasks = {
      blocked: await c.enqueue(act, "", { dependsOn: [pending.id] }),
      pending,
      scheduled: await c.enqueue(act, "", { delay: "1h" }),
      running,
      completed: await c.wait(await c.enqueue(act, "")),
      dead_letter: await c.wait(await c.enqueue(act, "fail")),
      cancelled: (await c.cancel(await c.enqueue(act, "", { delay: "1h" })))[0],
    };
    const codes: Record<string, unknown> = {};
    for (const [state, t] of Object.entries(tasks))
      codes[state] = await c[verb](t?.id ?? "").then(
        () => "changed",
        (e) => e.code,
      );
    await worker.stop();
    return codes;
  }
  for (const verb of ["cancel", "retry", "delete"] as const)
    assert.deepEqual(await outcomes(new TestClient(), verb), await outcomes(client, verb), verb);
});
