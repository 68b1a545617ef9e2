// Heartbeats name the oldest running step of each task.
import assert from "node:assert/strict";
import { mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { Worker as Thread } from "node:worker_threads";
import { type Client, sandboxed } from "@rowlock/sdk";
import { startProgram, until } from "./programs.ts";
import order, { type } from "./running-steps-handler.ts";
import { serverForFile } from "./server.ts";

const internal = (file: string) => import(new URL(`../dist/esm/${file}.js`, import.meta.url).href);
const { MAX_NAME } = await internal("steps/journal");
const { CELLS } = await internal("worker/lease-board");
const { oldestSteps } = await internal("worker/running-steps");
const { StepBoard } = await internal("worker/step-board");

const { server, client } = await serverForFile({ flags: ["--session-ttl", "12s"] });
const inSandbox = sandboxed(type, new URL("./running-steps-handler.ts", import.meta.url));

/** Starts a worker and a task. `create` makes a file that the task waits for. */
async function start(
  t: TestContext,
  c: Client,
  queue: string,
  handler: Parameters<Client["worker"]>[0],
  blocks = false,
) {
  const dir = mkdtempSync(join(server.dir, queue));
  const create = (name: string): void => writeFileSync(join(dir, name), "");
  const worker = c.worker(handler, { queues: queue, stopOn: [] });
  void worker.run();
  t.after(() => {
    for (const name of ["shipped", "charged", "done"]) create(name);
    return worker.stop();
  });
  const { id } = await c.enqueue(type, { dir, blocks }, { queue });
  return { id, create };
}

function awaitStep(id: string, name: string | undefined): Promise<void> {
  return until(async () => {
    const { state, runningStep } = await client.get(id);
    return state === "running" && runningStep?.name === name;
  });
}

describe("a running step", { timeout: 120_000, concurrency: true }, () => {
  for (const [queue, handler] of Object.entries({ process: order, sandbox: inSandbox })) {
    it(`in a ${queue} is shown while it is the oldest`, async (t) => {
      const { id, create } = await start(t, client, queue, handler);
      await awaitStep(id, "ship");
      const age = (await client.get(id)).runningStep?.age ?? 0;
      assert.ok(age >= 1_000 && age < 120_000, `the age is ${age}`);
      create("shipped");
      await awaitStep(id, "charge");
      create("charged");
      await awaitStep(id, undefined);
    });
  }

  it("is shown although it blocks its event loop", async (t) => {
    const { id } = await start(t, client, "blocked", inSandbox, true);
    await awaitStep(id, "match");
  });

  it("is shown although it blocks the worker's event loop", async (t) => {
    const worker = startProgram("blocking-step", server.url, "frozen");
    t.after(() => worker.kill("SIGKILL"));
    const { id } = await client.enqueue(type, { dir: "" }, { queue: "frozen" });
    await awaitStep(id, "match");
  });

  it("costs no message to the heartbeat thread", async (t) => {
    const posted = t.mock.method(Thread.prototype, "postMessage");
    const { id } = await start(t, client, "quiet", order);
    await awaitStep(id, "ship");
    assert.ok(posted.mock.callCount() > 0);
    assert.doesNotMatch(JSON.stringify(posted.mock.calls.map((call) => call.arguments)), /"ship"/);
  });

  it("is listed if it is among the oldest, and not quick", () => {
    const board = new StepBoard();
    const lease = (ticket: number, age: number) => {
      board.set(ticket, { name: "é".repeat(128), began: -age });
      return { taskId: "task", token: `${age}`, ticket };
    };
    assert.deepEqual(oldestSteps(board, [lease(1, 999)], 0), []);
    const leases = Array.from({ length: 4096 }, (_, i) => lease(i + 1, 1000 * (i + 1)));
    const listed = oldestSteps(board, leases, 0);
    assert.deepEqual([listed.length, listed[0].age_seconds, listed.at(-1).age_seconds], [390, 4096, 4096 - 389]);
  });
});

describe("the step board", () => {
  it("returns the last step of each slot, and only to its own ticket", () => {
    let seed = 1;
    const random = (limit: number): number => {
      seed = (seed * 48271) % 2147483647;
      return seed % limit;
    };
    const writer = new StepBoard();
    const reader = new StepBoard(writer.memory);
    const slots = [1, 2, 3, CELLS - 2, CELLS - 1];
    const tickets = slots.flatMap((slot) => [slot, slot + CELLS]);
    const expected = new Map<number, object | undefined>();

    for (let i = 0; i < 2000; i++) {
      const ticket = tickets[random(tickets.length)] as number;
      const character = ["a", "é", "😀"][random(3)] as string;
      const size = [4, 4 + random(252), MAX_NAME][random(3)] as number;
      const name = character.repeat(size / Buffer.byteLength(character));
      const step = random(4) === 0 ? undefined : { name, began: random(2 ** 30) / 7 };
      writer.set(ticket, step);
      expected.delete(ticket < CELLS ? ticket + CELLS : ticket - CELLS);
      expected.set(ticket, step);
      for (const other of tickets) assert.deepEqual(reader.get(other), expected.get(other));
    }
  });
});
