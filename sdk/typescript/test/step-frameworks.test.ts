// Agent frameworks catch the errors of tools, and run tools inside web streams.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Snooze, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { serverForFile } from "./server.ts";

const { client } = await serverForFile();

/** Runs a handler inside a web stream, which delays its suspensions. Its result includes how often it was called. */
async function startInStream(t: TestContext, tool: (id: string) => Promise<unknown>, timeout = 0): Promise<string> {
  let calls = 0;
  const type = task("streamed", { queue: randomUUID(), timeout }, async (_: undefined, { id }) => {
    calls++;
    const stream = new ReadableStream({ start: async (out) => out.enqueue(await tool(id)) });
    const { value } = await stream.getReader().read();
    return { value, calls };
  });
  const worker = client.worker(type, { stopOn: [] });
  void worker.run();
  t.after(() => worker.stop());
  return (await client.enqueue(type)).id;
}

/** Receives a message that arrives after the receive has begun, so that only a poll or a replay finds it. */
async function receiveLater(id: string, turn: number): Promise<unknown> {
  const message = await steps.message(`${turn}/message`, "inbox");
  await steps.run(`${turn}/send`, async () => void (await client.send(id, "inbox", turn)));
  return message.result();
}

describe("a delayed suspension", { concurrency: true, timeout: 120_000 }, () => {
  it("notices a signal, a message and the end of a race", async (t) => {
    const id = await startInStream(t, async (id) => {
      const handles = await Promise.all([steps.signal("a"), steps.message("b", "inbox"), steps.signal("c", "1h")]);
      const race = steps.first("race", [handles[2]]);
      await until(async () => (await client.steps(id)).length === 4);
      await Promise.all([client.signal(id, "a", 1), client.send(id, "inbox", 2), client.signal(id, "c", 3)]);
      return Promise.all([handles[0].result(), handles[1].result(), race.then((winner) => winner.result())]);
    });
    assert.deepEqual(await client.result(id), { value: [1, 2, 3], calls: 1 });
  });

  it("delivers signals in the order of a replay", async (t) => {
    const id = await startInStream(t, async (id) => {
      const handles = [await steps.signal("late"), await steps.signal("early")];
      for (const name of ["early", "late"]) await client.signal(id, name, name);
      return Promise.race(handles.map((handle) => handle.result()));
    });
    assert.deepEqual(await client.result(id), { value: "early", calls: 1 });
  });

  it("lets no signal overtake a child", async (t) => {
    const tool = async (id: string): Promise<unknown> => {
      const signal = await steps.signal("late");
      const child = await steps.spawn("early", "unserved");
      if ((await client.get(child.id)).state === "pending") await client.cancel(child.id);
      await client.signal(id, "late", "signal");
      return Promise.race([signal.result(), child.result().catch(() => "child")]);
    };
    assert.deepEqual(await client.result(await startInStream(t, tool, 8000)), { value: "child", calls: 2 });
  });

  it("lets no signal overtake a running step", async (t) => {
    const id = await startInStream(t, async (id) => {
      const signal = await steps.signal("approval");
      const work = async (): Promise<string> => {
        await client.signal(id, "approval", "signal");
        return pause(1500, "step"); // fixed wait: longer than the interval of polls
      };
      return Promise.race([signal.result(), steps.run("work", work)]);
    });
    assert.deepEqual(await client.result(id), { value: "step", calls: 1 });
  });

  // Each turn takes a poll, and so at least a second.
  for (const [limit, timeout, turns] of [
    ["its first delay", 0, 11],
    ["a tenth of its timeout", 30_000, 4],
  ] as const) {
    it(`lets messages continue an attempt only for ${limit}`, async (t) => {
      const sent = Array.from({ length: turns }, (_, turn) => turn);
      const chat = async (id: string): Promise<unknown> => {
        await steps.run("pause", async () => void (await client.queues.pause((await client.get(id)).queue)));
        const received = [];
        for (const turn of sent) received.push(await receiveLater(id, turn));
        return received;
      };
      const id = await startInStream(t, chat, timeout);
      await until(async () => (await client.steps(id)).length > 0 && (await client.get(id)).state !== "running");
      const { state, queue } = await client.get(id);
      assert.equal(state, "pending");

      await client.queues.resume(queue);
      assert.deepEqual(Object(await client.result(id)).value, sent);
    });
  }

  it("ends at once at a later signal", async (t) => {
    let calls = 0;
    const tool = async (id: string): Promise<unknown> => {
      calls++;
      const approval = steps.wait("approval");
      if (calls > 1) return approval;
      await pause(3500); // fixed wait: more than a tenth of the timeout
      await client.signal(id, "approval", true);
      await pause(6000); // fixed wait: nearly the rest of the delay
      return "the delay has continued";
    };
    assert.deepEqual(await client.result(await startInStream(t, tool, 30_000)), { value: true, calls: 2 });
  });

  it("does not send an early approval behind a backlog", async (t) => {
    const id = await startInStream(t, async (id) => {
      await client.queues.pause((await client.get(id)).queue);
      return receiveLater(id, 0);
    });
    await until(async () => (await client.steps(id)).length > 0 && (await client.get(id)).state !== "running");
    assert.equal((await client.get(id)).state, "completed");
  });

  it("does not cut off a slow branch beside a mailbox", async (t) => {
    const id = await startInStream(t, (id) => {
      const slow = pause(4000).then(() => steps.run("report", () => "report")); // fixed wait: work outside steps
      const chat = async (): Promise<unknown> => [await receiveLater(id, 0), await receiveLater(id, 1)];
      return Promise.all([slow, chat()]);
    });
    assert.deepEqual(await client.result(id), { value: ["report", [0, 1]], calls: 1 });
  });

  it("is not delayed further by its polls", async (t) => {
    const id = await startInStream(t, () => steps.wait("approval"), 8000);
    await until(async () => (await client.get(id)).reason === "waiting_for_signal");
  });
});

describe("a caught snooze", () => {
  const handlers: Record<string, [warnings: number, next: () => Promise<unknown>]> = {
    "is reported at a suspension": [1, () => steps.wait("reply")],
    "is not reported after a fallback that completes": [0, () => steps.run("fallback", () => {})],
    "is not reported if its step has run since": [0, () => steps.run("mail", () => {}).then(() => steps.wait("reply"))],
  };
  for (const [name, [want, next]] of Object.entries(handlers)) {
    it(name, async () => {
      const warnings: string[] = [];
      const double = new TestClient({ logger: { info: () => {}, warn: (message) => void warnings.push(message) } });
      const type = task("agent", () => steps.run("mail", () => Promise.reject(new Snooze("1h"))).catch(next));
      await double.enqueue(type);
      await double.run(type);
      assert.equal(warnings.filter((text) => text.includes('caught a snooze of step "mail"')).length, want);
    });
  }
});
