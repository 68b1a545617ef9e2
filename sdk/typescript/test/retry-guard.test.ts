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
    return { client, act, workOnce, order, state };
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
