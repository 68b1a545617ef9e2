// Runs the scenarios of durable steps in every execution mode.
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { type Client, type Codec, keyringOf, sandboxed, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { throughProxy } from "./proxy.ts";
import { Server } from "./server.ts";
import handler, { scenarios, type } from "./step-scenarios.ts";

const codec = keyringOf(
  "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c",
);
/** Returns a codec that takes a second to encode the values that contain a text. */
const delaying = (text: string): Codec => ({
  encode: (_, data) => pause(Buffer.from(data).includes(text) ? 1_000 : 0, data),
  decode: (_, data) => data,
});
const dir = mkdtempSync(join(tmpdir(), "rowlock-steps-"));
after(() => rmSync(dir, { recursive: true }));
let logs = 0;
// Node.js prints its warnings to users, for example about a timer with a negative delay.
process.on("warning", assert.ifError);

/** Enqueues a scenario with its early signals. */
async function begin(client: Client, scenario: string, queue: string): Promise<{ id: string; log: string }> {
  const log = join(dir, String(++logs));
  writeFileSync(log, "");
  const { id } = await client.enqueue(type, { scenario, log }, { queue });
  for (const [name, payload] of Object.entries(scenarios[scenario]?.early ?? {}))
    await client.signal(id, name, payload);
  for (const [mailbox, list] of Object.entries(scenarios[scenario]?.messages ?? {}))
    for (const payload of list) await client.send(id, mailbox, payload);
  return { id, log };
}

async function cancelIfDue(client: Client, scenario: string, id: string, log: string): Promise<void> {
  const effect = scenarios[scenario]?.cancelAfter;
  if (!effect) return;
  await until(() => readFileSync(log, "utf8").includes(effect));
  await client.cancel(id, { grace: "1h" });
}

async function check(client: Client, scenario: string, id: string, log: string): Promise<void> {
  const {
    result,
    error,
    ran = [],
    failures = error ? 1 : 0,
    journal,
    cancelAfter,
  } = scenarios[scenario] ?? assert.fail();
  const t = await client.wait(id);
  const messages = t.errors.map((e) => e.message).join("\n");
  assert.deepEqual(
    [t.state, t.errors.length, t.result],
    [error ? "dead_letter" : cancelAfter ? "cancelled" : "completed", failures, result],
    messages || undefined,
  );
  if (error && t.queue !== "sandbox") assert.match(messages, error); // that queue is encrypted, and stores classes
  assert.deepEqual(readFileSync(log, "utf8").split("\n").slice(0, -1), ran);
  if (journal) assert.deepEqual((await client.steps(id)).map((e) => `${e.kind} ${e.name} ${e.state}`).sort(), journal);
}

describe("steps in the test client", () => {
  for (const [scenario, { late = {} }] of Object.entries(scenarios)) {
    it(scenario, async () => {
      const client = new TestClient();
      const { id, log } = await begin(client, scenario, "q");
      await Promise.all([client.run(handler), cancelIfDue(client, scenario, id, log)]);
      client.advance(1); // a backoff
      await client.run(handler);
      for (const [name, payload] of Object.entries(late)) await client.signal(id, name, payload);
      await client.run(handler, { scheduled: true });
      assert.match((await client.get(id)).state, /completed|cancelled|dead_letter/);
      await check(client, scenario, id, log);
    });
  }
});

describe("steps in a worker", { timeout: 240_000 }, () => {
  let server: Server;
  before(async () => {
    server = await Server.start();
  });
  after(() => server?.stop());

  async function runAll(t: TestContext, client: Client, queue: string, tasks = handler): Promise<void> {
    const runs = await Promise.all(
      Object.entries(scenarios).map(async ([name, { late }]) => ({
        name,
        late,
        ...(await begin(client, name, queue)),
      })),
    );
    const working = client.work(tasks, { queues: queue, concurrency: 2, stopOn: [], refusePlain: queue === "sandbox" });
    try {
      for (const { name, late, id, log } of runs) {
        await t.test(name, { timeout: 60_000 }, async () => {
          if (late) await until(async () => (await client.get(id)).reason);
          for (const [signal, payload] of Object.entries(late ?? {})) await client.signal(id, signal, payload);
          await cancelIfDue(client, name, id, log);
          await check(client, name, id, log);
        });
      }
    } finally {
      client.close();
      await working;
    }
  }

  it("in the worker's process", (t) => runAll(t, server.client(), "process"));

  it("in a worker of the test client", (t) => runAll(t, new TestClient(), "memory"));

  it("interrupts a wait that is still being written", { timeout: 60_000 }, async (t) => {
    const client = new TestClient();
    t.after(() => client.close());
    const racing = task("racing", async (_: null, { id }) => {
      let startWait = (): void => {};
      const wait = new Promise<void>((go) => {
        startWait = go;
      }).then(() => steps.wait("never"));
      const work = async () => {
        await client.cancel(id, { grace: "1h" });
        await until(() => steps.abortSignal().aborted);
        startWait();
        steps.abortSignal().throwIfAborted();
      };
      await Promise.allSettled([steps.run("work", work).finally(startWait), wait]);
    });
    const { id } = await client.enqueue(racing, null);
    void client.work(racing, { stopOn: [] });
    await until(async () => ["blocked", "cancelled"].includes((await client.get(id)).state));
    assert.equal((await client.get(id)).state, "cancelled");
  });

  it("lets a timer win after the worker has checked it too early", { timeout: 60_000 }, async (t) => {
    const client = server.client();
    t.after(() => client.close());
    const racing = task("early", async (_: null) => {
      const timer = await steps.timer("limit", 400);
      const { now } = Date;
      const ahead = t.mock.method(Date, "now", () => now() + 2_000);
      const work = async () => {
        await pause(100);
        ahead.mock.restore();
        return pause(400, "work");
      };
      return Promise.race([timer.result().then(() => "timer"), steps.run("work", work)]);
    });
    const { id } = await client.enqueue(racing, null, { queue: "early" });
    void client.work(racing, { queues: "early", stopOn: [] });
    assert.equal(await client.result(id), "timer");
  });

  it("lets a timer win that expires while a checkpoint forgets other entries", { timeout: 60_000 }, async (t) => {
    const client = server.client({ codec: delaying("slow") });
    t.after(() => client.close());
    const racing = task("saving", async (_: null) => {
      const cursor = await steps.checkpoint("cursor", "");
      const timer = await steps.timer("limit", 300);
      const winner = Promise.race([timer.result().then(() => "timer"), steps.run("work", () => pause(500, "work"))]);
      await cursor.save("slow", { forget: "it/" });
      return winner;
    });
    const { id } = await client.enqueue(racing, null, { queue: "saving" });
    void client.work(racing, { queues: "saving", stopOn: [] });
    assert.equal(await client.result(id), "timer");
  });

  it("keeps the order of failures if the first one's write is slow", { timeout: 60_000 }, async (t) => {
    const client = server.client({ codec: delaying("sold out") });
    t.after(() => client.close());
    const scenario = "branches see failures in their original order, and an aborted step does not run again";
    const { id, log } = await begin(client, scenario, "overtaken");
    void client.work(handler, { queues: "overtaken", stopOn: [] });
    await check(client, scenario, id, log);
  });

  it("fires a timer that follows a forgotten one", { timeout: 60_000 }, async (t) => {
    const client = server.client();
    t.after(() => client.close());
    const looping = task("forgetful", async (_: null) => {
      const cursor = await steps.checkpoint("cursor", 0);
      const forgotten = await steps.timer("it/limit", 300);
      await Promise.race([forgotten.result(), steps.run("it/work", () => {})]);
      await cursor.save(1, { forget: "it/" });
      const limit = (await steps.timer("limit", 400)).result();
      return steps.run("hang", () => limit.then(() => "timer"));
    });
    const { id } = await client.enqueue(looping, null, { queue: "forgetful" });
    void client.work(looping, { queues: "forgetful", stopOn: [] });
    assert.equal(await client.result(id), "timer");
  });

  it("in a sandbox, with encryption", (t) =>
    runAll(t, server.client({ codec }), "sandbox", sandboxed(type, new URL("./step-scenarios.ts", import.meta.url))));

  it("when responses are lost", async (t) => {
    const seen = new Set<string>();
    const client = await throughProxy(t, server, (path, body) => {
      const key = path + body.subarray(0, 200);
      const lose = path.includes("/journals") && !seen.has(key) && seen.add(key).size % 3 === 0;
      return lose ? "lose the response" : undefined;
    });
    await runAll(t, client, "lossy");
  });
});
