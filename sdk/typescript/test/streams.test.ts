// Steps stream text through a real server.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { type Client, type StreamEvent, sandboxed, steps, task } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";
import handler, { type } from "./streams-handler.ts";

const { client, server } = await serverForFile();

type Events = AsyncGenerator<StreamEvent, void>;
type How = Parameters<typeof type.of>[0]["how"];

function work(t: TestContext, tasks = handler, through: Client = client): void {
  const worker = through.worker(tasks, { stopOn: [] });
  void worker.run();
  t.after(() => worker.stop());
}

async function start(how: How) {
  const gate = join(server.dir, randomUUID());
  const { id } = await client.enqueue(type, { how, gate });
  return { id, open: (n: number) => writeFileSync(gate + n, "") };
}

/** Checks the next text, and returns the position after it. */
async function expectText(events: Events, want: string): Promise<string> {
  for (let text = ""; ;) {
    const { value: event } = await events.next();
    assert.ok(event?.type === "text", `got ${JSON.stringify(event)}, want text`);
    text += event.text;
    if (text.length < want.length) continue;
    assert.equal(text, want);
    return event.position;
  }
}

async function expectResult(events: Events, want: unknown): Promise<void> {
  const { value: event } = await events.next();
  assert.deepEqual({ ...event, position: "" }, { type: "result", value: want, position: "" });
  assert.ok((await events.next()).done);
}

async function expectAnswer(events: Events, open: (n: number) => void): Promise<void> {
  await expectText(events, "Grüß ");
  open(1);
  await expectText(events, "🚣 again");
  open(2);
  await expectResult(events, new Date(0));
}

describe("a step's stream", { timeout: 120_000 }, () => {
  const sandbox = sandboxed(type, new URL("./streams-handler.ts", import.meta.url));
  for (const [where, tasks] of Object.entries({ "a worker": handler, "a sandbox": sandbox })) {
    it(`arrives from ${where}, and is not output`, async (t) => {
      work(t, tasks);
      const { id, open } = await start("plain");
      await expectAnswer(client.stream(id, "answer"), open);
      await expectResult(client.stream(id, "answer"), new Date(0));
      assert.ok((await client.output(id).next()).done);
    });

    it(`restarts at a retry in ${where}, and is resumed`, async (t) => {
      work(t, tasks);
      const { id, open } = await start("flaky");
      const after = await expectText(client.stream(id, "answer"), "wrong");
      open(0);
      const events = client.stream(id, "answer", { after });
      assert.equal((await events.next()).value?.type, "restart");
      await expectAnswer(events, open);
    });

    it(`belongs to its iteration in ${where}`, async (t) => {
      work(t, tasks);
      const { id, open } = await start("turns");
      await until(async () => (await client.steps(id)).some((s) => s.name === "turn" && s.value === 1));
      await expectAnswer(client.stream(id, "answer"), open);
    });
  }

  it("ends at its limit", async (t) => {
    work(t);
    const { id, open } = await start("verbose");
    const events = client.stream(id, "answer");
    await expectText(events, "€".repeat(Math.floor(2 ** 20 / 3)));
    open(1);
    await expectResult(events, undefined);
  });

  it("does not fail its step if it is refused", async (t) => {
    let refusals = 0;
    const rule = (path: string) => (path === "/v1/streams/write" && ++refusals ? { status: 413 } : undefined);
    const proxied = await throughProxy(t, server, rule);
    const working = proxied.work(handler, { maxTasks: 1, stopOn: [] });
    const { id, open } = await start("plain");
    await until(() => refusals > 0);
    for (const gate of [1, 2]) open(gate);
    await expectResult(client.stream(id, "answer"), new Date(0));
    await working;
  });

  it("takes no text from an abandoned function", async (t) => {
    const written = new Set<string>();
    const proxied = await throughProxy(t, server, (path, body) => {
      if (path === "/v1/streams/write") for (const { step } of JSON.parse(String(body)).writes) written.add(step);
      return undefined;
    });
    const working = proxied.work(handler, { maxTasks: 1, stopOn: [] });
    const { id, open } = await start("overdue");
    await expectAnswer(client.stream(id, "answer"), open);
    await working;
    assert.deepEqual([...written], ["answer"]);
  });

  it("is read until the signal is aborted", async (t) => {
    const { id } = await client.enqueue(type, { how: "plain", gate: "" }, { delay: "1h" });
    const stop = new AbortController();
    const proxied = await throughProxy(t, server, (path) => void (/after=\d/.test(path) && stop.abort()));
    assert.ok((await proxied.stream(id, "answer", { signal: stop.signal }).next()).done);
  });

  it("says why it has no result", async (t) => {
    work(t);
    for (const reason of ["step_failed", "task_ended", "value_omitted"] as const) {
      const { id } = await client.wait((await start(reason)).id);
      await assert.rejects(client.stream(id, "answer").next(), { code: "state", reason });
    }
    await assert.rejects(client.stream("00000000ZZZZZ", "answer").next(), { code: "not_found" });
  });

  it("continues after the server has lost it", async (t) => {
    work(t);
    const { id, open } = await start("plain");
    const impatient = server.client({ retryFor: 0 });
    t.after(() => impatient.close());
    const events = impatient.stream(id, "answer");
    await expectText(events, "Grüß ");
    await server.kill();
    open(1);
    await Promise.all([expectText(events, "🚣 again"), server.start()]);
    await expectText(client.stream(id, "answer"), "Grüß 🚣 again");
    open(2);
    await expectResult(events, new Date(0));
  });

  it("can be written, but not read, in the test doubles", async () => {
    const write = (text: string) => steps.run("answer", () => steps.stream(text), { maxAttempts: 1 });
    const greet = task("greet", write);
    assert.equal((await runTask(greet, "hello")).outcome, "completed");
    assert.match(String((await runTask(greet, 1 as never)).error), /stream takes a string, not number/);
    const double = new TestClient();
    const receipt = await double.enqueue(greet, "hello");
    assert.equal((await double.run(greet))[0]?.state, "completed");
    await assert.rejects(double.stream(receipt, "answer").next(), /useServer/);
  });
});
