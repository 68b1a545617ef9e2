// Makes the same calls on a server and on the test client, and expects the same answers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, it } from "node:test";
import {
  type Client,
  type Logger,
  type QueueSettings,
  RowlockError,
  schedule,
  steps,
  type TaskOptions,
  task,
} from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { progressOf } from "./programs.ts";
import { Server } from "./server.ts";

let server: Server;
before(async () => {
  server = await Server.start();
});
after(() => server?.stop());

const clients: Record<string, (options?: { logger: Logger }) => Client> = {
  "a server": (options) => server.client(options),
  "the test client": (options) => new TestClient(options),
};
const report = task<unknown>("report", { queue: "reports" });
const isInvalid = (e: unknown): boolean => RowlockError.is(e, "invalid");

for (const [name, connect] of Object.entries(clients)) {
  describe(name, { timeout: 60_000 }, () => {
    let client: Client;
    before(() => {
      client = connect();
    });
    after(() => client.close());

    it("accepts a task at each limit, and refuses one beyond it", async () => {
      const text = (bytes: number): string => `é${"x".repeat(bytes - 2)}`;
      const limits: [number, (n: number) => TaskOptions][] = [
        [128, (n) => ({ queue: "q".repeat(n) })],
        [256, (n) => ({ unique: text(n) })],
        [128, (n) => ({ fairKey: text(n) })],
        [256, (n) => ({ singleton: text(n) })],
        [256, (n) => ({ sticky: text(n) })],
        [10_000, (maxAttempts) => ({ maxAttempts })],
        [100, (maxWorkerDeaths) => ({ maxWorkerDeaths })],
      ];
      for (const [limit, options] of limits) {
        await client.enqueue(report, 1, options(limit));
        await assert.rejects(client.enqueue(report, 1, options(limit + 1)), isInvalid, String(options));
      }
      await client.enqueue(text(128));
      await assert.rejects(client.enqueue(text(129)), isInvalid);
      for (const queue of ["{mail}", "a:b", "_a"])
        await assert.rejects(client.enqueue(report, 1, { queue }), isInvalid);
    });

    it("refuses a payload above 1 MiB", async () => {
      await client.enqueue(report, new Uint8Array(1 << 20));
      await assert.rejects(client.enqueue(report, new Uint8Array((1 << 20) + 1)), isInvalid);
    });

    it("applies the settings of a queue", async () => {
      for (const queue of ["maxRunning", "keyMaxRunning"]) {
        await client.queues.set(queue, { retention: "1h", rate: { tasks: 1000, per: "1s" }, ttl: 1, [queue]: 1 });
        const defaults = { maxAttempts: 2, timeout: "1h", backoff: { delays: [1] }, ttl: undefined } as const;
        const { settings } = await client.queues.set(queue, defaults);
        assert.deepEqual([settings.retention, settings.rate?.tasks], [3_600_000, 1000]);
        const seen: number[][] = [];
        const fails = task("fails", { queue, fairKey: "ada" }, async (_: undefined, t) => {
          seen.push([(await client.queues.set(queue, defaults)).running, t.timeout]);
          throw new Error("broken");
        });
        const receipts = await client.enqueueMany([fails.of(), fails.of(undefined, { maxAttempts: 1 })]);
        const worker = client.worker(fails);
        void worker.run();
        for (const receipt of receipts) await client.wait(receipt);
        await worker.stop();
        assert.deepEqual(seen, Array(3).fill([1, 3_600_000]), queue);
      }
      await assert.rejects(client.queues.set("a b", { maxRunning: 1 }), isInvalid);
      for (const settings of [{ maxRunning: -1 }, { rate: { tasks: 0, per: 1000 } }])
        await assert.rejects(client.queues.set("mail", settings), isInvalid);
    });

    it("refuses a schedule with an invalid name, zone, deadline or task", async () => {
      await assert.rejects(client.schedules.put("a b", "@daily", report.of(1)), isInvalid);
      await assert.rejects(client.schedules.put("a", "@daily", report.of(1), { zone: "Mars/Gale" }), isInvalid);
      await assert.rejects(client.schedules.put("a", "@daily", report.of(1), { deadline: 1 }), isInvalid);
      await assert.rejects(client.schedules.put("a", "@daily", report.of(1, { queue: "a b" })), isInvalid);
    });

    it("stores no declared schedule if a later one is invalid", async () => {
      const declared = [schedule("half-a", "@yearly", report.of(1)), schedule("half b", "@yearly", report.of(1))];
      await assert.rejects(client.schedules.sync(declared), /"half b" cannot be declared/);
      await assert.rejects(client.schedules.get("half-a"), { code: "not_found" });
    });

    it("skips a declared schedule that has ended, with one warning", async (t) => {
      const warnings: string[] = [];
      const own = connect({ logger: { info() {}, warn: (line) => warnings.push(String(line)) } });
      t.after(() => own.close());
      const ended = schedule("ended-campaign", "@daily", report.of(1), { endingAt: new Date("2020-01-01") });
      for (const dryRun of [true, false]) {
        await own.schedules.sync([ended, schedule("ended-backup", "@yearly", report.of(1))], { dryRun });
        assert.match(warnings.splice(0).join("\n"), /^rowlock: schedule ended-campaign: it is skipped.*$/);
      }
      assert.deepEqual(await own.schedules.sync([], { prune: "ended-" }), { deleted: ["ended-backup"] });
    });

    it("waits for an initial backoff of a day, in a task and in a step", async () => {
      const decline = () => Promise.reject(new Error("declined"));
      for (const [queue, handler] of Object.entries({ day: decline, "day-step": () => steps.run("pay", decline) })) {
        const charge = task("charge", { queue, backoff: { initial: "24h" } }, handler);
        const { id } = await client.enqueue(charge);
        await client.work(charge, { maxTasks: 1, stopOn: [] });
        const due = (await client.steps(id)).find((e) => e.kind === "sleep")?.deadline ?? (await client.get(id)).runAt;
        const hours = (Number(due) - Date.now()) / 3_600_000;
        assert.ok(hours > 11.9 && hours < 24.1, `${queue}: ${hours} h`);
      }
    });

    it("runs a worker with its queues, schedules, retries and events", async () => {
      const flaky = task("flaky", { queue: "shop-1", backoff: { delays: [1] } }, (_: undefined, t) => {
        if (t.attempt < 2) throw new Error("not yet");
        return t.attempt;
      });
      const schedules = [schedule("yearly", "0 0 1 1 *", flaky.of())];
      const worker = client.worker(flaky, { queues: "shop-*", schedules });
      const running = worker.run();
      await worker.ready;
      const elsewhere = await client.enqueue(flaky, undefined, { queue: "other" });
      const events = Promise.all([once(worker, "failed"), once(worker, "completed")]);
      assert.equal(await client.result((await client.schedules.trigger("yearly")) as string), 2);
      await events;
      await worker.stop();
      assert.deepEqual([await running, (await client.get(elsewhere)).state], ["stopped", "pending"]);
      assert.equal(await client.work(flaky, { queues: "other", untilEmpty: true }), "empty");
      assert.notEqual((await client.get(elsewhere)).attempt, 0);
    });

    it("stops a worker's handlers on cancellation and shutdown", async () => {
      const causes: string[] = [];
      let onStop = (): void => {};
      const hold = task("hold", { queue: "held" }, async (_: undefined, t) => {
        t.progress(1);
        await once(t.signal, "abort");
        causes.push(t.signal.reason.why);
        onStop();
        throw t.signal.reason;
      });
      const [first, second] = [await client.enqueue(hold), await client.enqueue(hold)];
      const worker = client.worker(hold, { gracePeriod: 0 });
      void worker.run();
      await Promise.all([progressOf(client, first.id), progressOf(client, second.id)]);
      await Promise.all([new Promise<void>((resolve) => (onStop = resolve)), client.cancel(first)]);
      await worker.stop();
      const { state, attempt } = await client.get(second);
      assert.deepEqual([causes, state, attempt], [["cancelled", "shutdown"], "pending", 0]);
    });

    it("replaces the placeholders of a tick", async () => {
      // At any time, the date in one of these zones differs from the date in UTC.
      for (const hours of [14, -12]) {
        const zone = hours > 0 ? "Etc/GMT-14" : "Etc/GMT+12";
        const template = report.of("é {{nominal_time}} {{nominal_unix}} {{nominal_date}} {{other}}", {
          unique: "{{schedule}}",
        });
        await client.schedules.put(`daily${hours}`, "0 0 1 1 *", template, { zone });
        const t = await client.get((await client.schedules.trigger(`daily${hours}`)) as string);
        const at = Number(t.nominalAt);
        const date = new Date(at + hours * 3_600_000).toISOString().slice(0, 10);
        assert.equal(t.payload, `é ${new Date(at).toISOString().slice(0, 19)}Z ${at / 1000} ${date} {{other}}`);
        assert.equal(t.uniqueKey, `daily${hours}`);
      }
    });
  });
}

describe("the run time of a call", () => {
  it("replaces the task's default", async (t) => {
    const client = server.client();
    t.after(() => client.close());
    const [hour, runAt] = [3_600_000, new Date("2040-01-01T00:00:00Z")];
    const cases: [defaults: TaskOptions, given: TaskOptions, due: number][] = [
      [{ delay: "5h" }, { runAt }, runAt.getTime()],
      [{ runAt }, { delay: "1h" }, Date.now() + hour],
      [{ delay: "5h" }, { debounce: { key: "run time", delay: "1h" } }, Date.now() + hour],
      [{ runAt }, { priority: 1 }, runAt.getTime()],
    ];
    for (const [defaults, given, due] of cases) {
      const { id } = await client.enqueue(task<number>("remind", defaults), 1, given);
      const got = (await client.get(id)).runAt?.getTime() ?? 0;
      assert.ok(Math.abs(got - due) < hour / 2, JSON.stringify({ defaults, given, got }));
    }
  });
});

it("sets and resets a queue's scheduling on a server, and refuses it in the test client", async () => {
  const { queues } = server.client();
  const set = async (changes: QueueSettings): Promise<unknown[]> => {
    const { settings } = await queues.set("scheduling", changes);
    return [settings.fairness, settings.begunFirst];
  };
  assert.deepEqual(await set({ fairness: "time", begunFirst: true }), ["time", true]);
  assert.deepEqual(await set({ fairness: "turns" }), [undefined, true]);
  assert.deepEqual(await set({ fairness: "time", begunFirst: undefined }), ["time", undefined]);
  await assert.rejects(set({ fairness: "slots" as "time" }), isInvalid);
  for (const settings of [{ fairness: "time" }, { begunFirst: true }] as const)
    await assert.rejects(new TestClient().queues.set("scheduling", settings), /useServer/);
});

for (const [name, connect] of Object.entries(clients)) {
  it(`${name} passes the keys on to children and failure tasks in the same queue`, async () => {
    const client = connect();
    const parent = task("parent", { queue: "keys" }, async () => {
      const ids: string[] = [];
      for (const options of [{ queue: "keys" }, { queue: "keys", fairKey: "own" }, { queue: "other" }])
        ids.push((await steps.spawn(`child ${ids.length}`, "child", null, options)).id);
      return ids;
    });
    const receipt = await client.enqueue(parent, undefined, { fairKey: "acme" });
    await (client instanceof TestClient ? client.run(parent) : client.work(parent, { maxTasks: 1, stopOn: [] }));
    const children = await Promise.all((await client.result(receipt)).map((id) => client.get(id)));
    assert.deepEqual(
      children.map((t) => t.fairKey || ""),
      ["acme", "own", ""],
    );

    const inherited = { "": ["acme", { gpu: "yes" }], gpu: ["acme", {}], ops: ["", {}] };
    for (const [queue, want] of Object.entries(inherited)) {
      const first = await client.enqueue("first", null, { queue: "gpu" });
      const onFailure = { kind: `report-${queue}`, ...(queue && { queue }) };
      const options = { queue: "gpu", fairKey: "acme", require: { gpu: "yes" }, dependsOn: [first.id], onFailure };
      const dead = await client.enqueue("train", null, options);
      await client.cancel(first.id);
      await client.wait(dead);
      const report = (await client.list({ kind: onFailure.kind }).next()).value;
      assert.deepEqual([report?.fairKey || "", report?.require ?? {}], want);
    }
    client.close();
  });
}
