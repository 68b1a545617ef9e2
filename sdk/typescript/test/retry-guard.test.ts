// The retry guard refuses the same tasks on a server and in the test client, and each refusal can be overridden.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Client, Permanent, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { serverForFile } from "./server.ts";

const timeout = 120_000;
const server = await serverForFile();

for (const mode of ["server", "test client"]) {
  /** Returns a client, and a task in a queue of its own that fails if its payload is "declined". */
  function setUp(queue: string) {
    const client: Client = mode === "server" ? server.client : new TestClient();
    const act = task("act", { queue }, async (outcome: string) => {
      await steps.run("look up", () => 1);
      if (outcome === "declined") throw new Permanent(outcome);
    });
    const workOnce = () =>
      client instanceof TestClient
        ? client.run(act, { throwErrors: false })
        : client.work(act, { maxTasks: 1, stopOn: [] });
    const order = async () => {
      const graph = { charge: act.of("declined"), ship: act.of("ok", { after: ["charge"] }) };
      return (await client.workflows.enqueue("order", graph)).taskIds;
    };
    const state = async (id = "") => (await client.get(id)).state;
    const decline = task("decline", { queue }, () => Promise.reject(new Permanent("declined")));
    const inputs = task("inputs", { queue }, (_: null, t) =>
      [t.schedule, t.nominalAt, t.parents.map((p) => p.state)].join(),
    );
    /** Runs tasks until the given one has ended. */
    const finish = async (id = "") => {
      while (!["completed", "dead_letter"].includes(await state(id))) {
        if (client instanceof TestClient) await client.run([act, decline, inputs], { throwErrors: false });
        else await client.work([act, decline, inputs], { maxTasks: 1, stopOn: [] });
      }
      return id;
    };
    const deadLetter = async (uniqueMode: "reject" | "replace") =>
      finish((await client.enqueue(decline, undefined, { unique: "order-7", uniqueMode })).id);
    return { client, act, inputs, workOnce, order, state, finish, deadLetter };
  }

  describe(mode, () => {
    it("ships an unpaid order only on request", { timeout }, async () => {
      const { client, workOnce, order, state } = setUp("unpaid");
      const { ship } = await order();
      await workOnce();
      assert.equal((await client.wait(ship)).reason, "dependency_failed");

      assert.match(await refusal(client.retry([ship])), /keep_dependencies=false/);
      await assert.rejects(async () => client.retry(ship, { keepDependencies: 0 as never }), { code: "invalid" });
      await client.retry(ship, { keepDependencies: false });
      assert.equal(await state(ship), "pending");
    });

    it("lets a task wait for a parent that is retried with it", { timeout }, async () => {
      const { client, workOnce, order, state } = setUp("together");
      const { charge, ship } = await order();
      await workOnce();
      await client.wait(ship);
      await client.retry([ship, charge]);
      assert.equal(await state(ship), "blocked");
    });

    it("ships a refunded order only on request", { timeout }, async () => {
      const { client, act, workOnce } = setUp("refunded");
      const { taskIds } = await client.workflows.enqueue("order", {
        charge: act.of("ok"),
        ship: act.of("declined", { after: ["charge"] }),
        refund: act.of("ok", { after: ["charge"], afterFailure: ["ship"] }),
      });
      for (const _ of Object.keys(taskIds)) await workOnce();
      const [refused] = await client.retry([taskIds.ship]);
      const [forced] = await client.retry([taskIds.ship], { keepDependencies: false });
      assert.deepEqual([refused?.error?.reason, forced?.error], ["dependency_failed", undefined]);
    });

    it("leaves a workflow cancelled once its dead letters are deleted", { timeout }, async () => {
      const { client, workOnce, order } = setUp("deleted");
      const { charge, ship } = await order();
      await workOnce();
      await client.wait(ship);
      await client.delete([charge, ship]);
      const { state, counts } = await client.workflows.get(charge);
      assert.deepEqual([state, counts.deleted], ["cancelled", 2]);
    });

    it("lets no copy overtake its parent", { timeout }, async () => {
      const { client, order, state } = setUp("copies");
      const { charge, ship } = await order();
      await client.cancel([ship, charge]);
      const [refused, copied] = await client.retry([ship, charge]);
      assert.deepEqual([refused?.error?.reason, await state(copied?.newId)], ["dependency_failed", "pending"]);
      const [forced] = await client.retry(ship, { keepDependencies: false });
      assert.equal(await state(forced?.newId), "pending");
    });

    it("retries one task with a unique key at a time", { timeout }, async () => {
      const { client, finish, deadLetter } = setUp("held");
      const [first, second] = [await deadLetter("reject"), await deadLetter("reject")];
      const [retried, refused] = await client.retry([first, second]);
      assert.deepEqual([retried?.error, refused?.error?.reason], [undefined, "unique_taken"]);
      await finish(first);
      await client.retry(second);
      await client.retry(first, { keepDependencies: false });
    });

    it("retries an outdated payload only on request", { timeout }, async () => {
      const { client, deadLetter } = setUp("outdated");
      const [old, latest] = [await deadLetter("replace"), await deadLetter("replace")];
      const [refused, retried] = await client.retry([old, latest]);
      assert.deepEqual([refused?.error?.reason, retried?.error], ["outdated", undefined]);
      await client.retry(old, { keepDependencies: false });
    });

    it("runs a replaced task only on request", { timeout }, async () => {
      const { client, act, finish } = setUp("replaced");
      const enqueue = async () => (await client.enqueue(act, "ok", { unique: "price", uniqueMode: "replace" })).id;
      const old = await enqueue();
      await finish(await enqueue());
      assert.match(await refusal(client.retry([old])), /replaced.*unfinished_only=false/);
      assert.ok((await client.retry(old, { unfinishedOnly: false }))[0]?.newId);
    });

    it("gives a copy the inputs of its original", { timeout }, async () => {
      const { client, act, inputs, finish } = setUp("inputs");
      await client.schedules.put("report", "@yearly", inputs.of(null));
      const graph = { charge: act.of("ok"), join: inputs.of(null, { after: ["charge"] }) };
      const { join } = (await client.workflows.enqueue("order", graph)).taskIds;
      for (const original of [join, (await client.schedules.trigger("report")) ?? ""]) {
        await finish(original);
        const copy = await finish((await client.retry(original, { unfinishedOnly: false }))[0]?.newId);
        assert.deepEqual((await client.get(copy)).result, (await client.get(original)).result);
      }
    });

    it("fails a batch whose success is ruled out", { timeout }, async () => {
      const { client, act } = setUp("ruled-out");
      const batch = await client.batches.create({ onSuccess: act.of("report") });
      await client.cancel((await client.enqueue(act, "part", { inBatch: batch.id })).id);
      await client.batches.close(batch.id);
      assert.equal((await client.batches.get(batch.id)).outcome, "failed");
    });

    it("runs a completed task again only on request", { timeout }, async () => {
      const { client, act, workOnce } = setUp("again");
      const { id } = await client.enqueue(act, "ok");
      await workOnce();
      const again = { unfinishedOnly: false };
      assert.match(await refusal(client.retry([id])), /unfinished_only=false/);
      assert.ok((await client.retry(id, again))[0]?.newId);
      for (const rewind of ["retryFromStep", "retryOnlyStep"] as const) {
        await assert.rejects(client[rewind](id, "look up"), /unfinished_only=false/);
        assert.ok((await client[rewind](id, "look up", again)).newId);
      }
    });
  });
}

/** Returns the message with which a change of one task is refused. */
function refusal(changes: Promise<{ error?: Error }[]>): Promise<string> {
  return changes.then(([change]) => String(change?.error), String);
}
