// A task that was renamed, and names its former kind in `aliases`.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Client, failureHandler, handle, Outbox, Permanent, sandboxed, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import parent from "./aliases-handler.ts";
import { throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";

const { server, client: real } = await serverForFile();
const { server: oldServer, client: atLevel14 } = await serverForFile({ maxLevel: 14 });

const before = task<number, string>("welcome");
const renamed = task("send_welcome", { aliases: ["welcome"] }, (user: number) => `hello ${user}`);
const stranger = task<number>("invoice", { aliases: ["bill"] });

const once = (queue: string) => ({ queue, unique: "k", uniqueMode: "return" }) as const;
const untilEmpty = (queues: string) => ({ queues, untilEmpty: true, stopOn: [] });

const clients: Record<string, Client> = { "a server": real, "the test client": new TestClient() };
for (const [name, client] of Object.entries(clients)) {
  describe(`a renamed task on ${name}`, { timeout: 60_000 }, () => {
    it("gets the task that has its key, runs it and reads its result", async () => {
      const { id } = await client.enqueue(before, 7, once("return"));
      const receipt = await client.enqueue(renamed, 8, once("return"));
      const [listed] = await client.enqueueMany([renamed.of(8, once("return"))]);
      assert.deepEqual([receipt, listed], Array(2).fill({ id, existing: true }));

      await client.work(renamed, untilEmpty("return"));
      assert.equal(await client.result(receipt), "hello 7");
      assert.equal(await client.result(client.receipt(id, renamed)), "hello 7");
    });

    it("gets no task of an unrelated kind, nor gives its own to an old producer", async () => {
      await client.enqueue(before, 7, once("stranger"));
      await assert.rejects(client.enqueue(stranger, 7, once("stranger")), { code: "conflict" });

      const { id } = await client.enqueue(renamed, 7, once("old"));
      await assert.rejects(client.enqueue(before, 7, once("old")), { code: "conflict" });
      await client.cancel(id);
      await assert.rejects(client.result(client.receipt(id, stranger)), { code: "conflict" });
    });

    it("replaces and debounces the task that has its key", async () => {
      const modes = {
        replace: { unique: "k", uniqueMode: "replace" },
        debounce: { debounce: { key: "k", delay: "1h" } },
      } as const;
      for (const [queue, options] of Object.entries(modes)) {
        const first = await client.enqueue(before, 7, { queue, ...options });
        const second = await client.enqueue(renamed, 8, { queue, ...options });
        assert.equal((await client.get(first)).reason, "replaced");
        assert.equal((await client.get(second)).payload, 8);
      }
    });

    it("repeats a request from before the rename", async () => {
      type Type = Pick<typeof before, "of">;
      const calls = {
        one: (type: Type, requestId: string) => client.enqueue(type.of(1), { requestId }),
        many: (type: Type, requestId: string) => client.enqueueMany([type.of(1), type.of(2)], { requestId }),
        workflow: (type: Type, requestId: string) => client.workflows.enqueue("w", { a: type.of(1) }, { requestId }),
        batch: async (type: Type, requestId: string) =>
          (await client.batches.create({ onSuccess: type.of(1) }, { requestId })).id,
      };
      for (const [requestId, call] of Object.entries(calls)) {
        const first = await call(before, requestId);
        assert.deepEqual(await call(renamed, requestId), first, requestId);
        await assert.rejects(call(stranger as Type, requestId), { reason: "request_id_used" });
      }
    });

    it("sends a message to the task that has its key", async () => {
      const { id } = await client.send(before.of(7, { queue: "mailbox", unique: "k" }), "inbox");
      const receipt = await client.send(renamed.of(7, { queue: "mailbox", unique: "k" }), "inbox");
      assert.deepEqual(receipt, { id, duplicate: false, started: false });
    });

    it("takes the key as a child, also from a sandbox", async () => {
      const type = task<string, void>("parent", { queue: "parents", maxAttempts: 1 });
      const places = {
        process: handle(type, parent),
        sandbox: sandboxed(type, new URL("./aliases-handler.ts", import.meta.url)),
      };
      for (const [unique, place] of Object.entries(places)) {
        const holder = await client.enqueue(before, 7, { queue: "children", unique });
        await client.enqueue(type, unique);
        await client.work(place, untilEmpty("parents"));
        assert.equal((await client.get(holder)).reason, "replaced", unique);
      }
    });

    it("handles the failures of tasks that name its former kind", async () => {
      const handled: unknown[] = [];
      const onFailure = failureHandler("refund", { aliases: ["undo"] }, (order: number) => handled.push(order));
      const charge = task("charge", { queue: "failures", onFailure }, (_: number) => {
        throw new Permanent("declined");
      });
      await client.enqueue(charge, 7, { onFailure: "undo" });
      await client.work(charge, untilEmpty("failures"));
      assert.deepEqual(handled, [7]);
    });
  });
}

describe("former kinds", { timeout: 60_000 }, () => {
  it("stay with a schedule's task until that is replaced", async () => {
    const aliases = async () => (await real.schedules.get("nightly")).task?.aliases;
    await real.schedules.put("nightly", "@yearly", renamed.of(1));
    await real.schedules.update("nightly", { taskOptions: { unique: "k" } });
    assert.deepEqual(await aliases(), ["welcome"]);
    await real.schedules.update("nightly", { task: task("other").of() });
    assert.equal(await aliases(), undefined);
  });

  it("are in an outbox row that has a key", async () => {
    const { values } = await new Outbox().statement([renamed.of(1, { unique: "k" }), renamed.of(2)]);
    const rows: { former_kinds?: string[] }[] = JSON.parse(values[0]);
    assert.deepEqual(
      rows.map((row) => row.former_kinds),
      [["welcome"], undefined],
    );
  });

  it("are left out below level 15", async () => {
    await atLevel14.enqueue(before, 7, once("low"));
    await assert.rejects(atLevel14.enqueue(renamed, 7, once("low")), { code: "conflict" });
    await atLevel14.enqueueMany([renamed.of(7)], { requestId: "low" });
    await atLevel14.schedules.put("low", "@yearly", renamed.of(7, { unique: "k" }));

    const spawner = task("spawner", { queue: "spawner", maxAttempts: 1 }, async () => {
      await steps.spawn("child", renamed.of(7, { queue: "low", unique: "child" }));
    });
    const receipt = await atLevel14.enqueue(spawner);
    await atLevel14.work(spawner, untilEmpty("spawner"));
    assert.equal(await receipt.state(), "completed");
  });

  it("are refused below level 15 if the level cannot be read", async (t) => {
    const client = await throughProxy(t, oldServer, (path) => (path === "/v1/status" ? { status: 404 } : undefined));
    await assert.rejects(client.enqueue(renamed, 7, once("hidden")), /former.kinds|feature level/);
  });

  it("are sent once the level has been raised, for which only tasks with a key ask", async (t) => {
    const clock = await import(new URL("../dist/esm/clock.js", import.meta.url).href); // not exported
    let now = 0;
    t.mock.method(clock.performance, "now", () => now);
    let level = 14;
    let asked = 0;
    const client = await throughProxy(t, server, (path) => {
      if (path !== "/v1/status") return undefined;
      asked++;
      return { status: 200, body: { feature_level: level, supported_level: 15 } };
    });
    const { id } = await client.enqueue(before, 7, once("raised"));
    await client.enqueue(renamed, 7);
    assert.equal(asked, 1);

    const enqueue = () => client.enqueue(renamed, 7, once("raised"));
    await Promise.all(Array.from({ length: 20 }, () => assert.rejects(enqueue(), { code: "conflict" })));
    assert.equal(asked, 2);

    level = 15;
    for (now of [2_000, 60_000]) assert.equal((await enqueue()).id, id);
    assert.equal(asked, 3);
  });

  it("must be a short list, and belong to one handler", () => {
    for (const aliases of ["welcome", [""], [7], Array(33).fill("a")]) {
      assert.throws(() => task("a", { aliases: aliases as string[] }), /aliases must be an array of up to 32 kinds/);
    }
    assert.throws(() => real.worker([renamed, handle(before, String)]), /kind "welcome" has two handlers/);
  });
});
