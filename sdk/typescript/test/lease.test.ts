// Leases and a session's time to live: handlers that block the event loop, and workers that die.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { handle, task } from "@rowlock/sdk";
import { progressOf, startProgram } from "./programs.ts";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile({ flags: ["--session-ttl", "8s"] });

/** busy keeps the thread. */
function busy(ms: number): void {
  const end = Date.now() + ms;
  while (Date.now() < end);
}

describe("a worker whose session is short", { timeout: 240_000 }, () => {
  it("keeps its lease while a handler keeps the thread busy for longer than the session lives", async () => {
    const compute = task("compute", { queue: "busy" }, (_: undefined, t) => {
      busy(11_000);
      return t.attempt;
    });
    const receipt = await client.enqueue(compute);
    const worker = client.worker(compute, { maxTasks: 1, stopOn: [] });
    await worker.run();
    const t = await client.get(receipt);
    assert.deepEqual([t.state, t.result, t.retryCount, t.workerDeaths], ["completed", 1, 0, 0]);
  });

  it("leaves tasks that came while it was busy to others, and runs none of them twice", async () => {
    const { promise: beginning, resolve: began } = Promise.withResolvers<void>();
    const ran: number[] = [];
    const compute = task("compute", { queue: "stalled" }, async (n: number) => {
      ran.push(n);
      if (n > 0) return;
      await pause(200); // meanwhile the worker asks for another
      began();
      busy(9_000); // a lease that isn't listed for 5 s goes back
    });
    const worker = client.worker(compute, { concurrency: 2, stopOn: [] });
    const end = worker.run();
    await worker.ready;
    const other = startProgram("enqueue-later", server.url, "stalled"); // while this thread is busy
    const lines = createInterface({ input: other.stdout as Readable })[Symbol.asyncIterator]();
    await lines.next(); // it watches
    await client.enqueue(compute, 0);
    await beginning;
    const t = await client.wait((await lines.next()).value as string);
    assert.deepEqual([t.state, t.attempt, t.retryCount], ["completed", 1, 0]);
    assert.deepEqual(ran, [0, 1]);
    await worker.stop();
    await end;
    assert.equal(worker.stats.refused, 0);
  });

  it("that is killed leaves its task to the next", async () => {
    const wait = task<undefined, string>("wait", { queue: "killed" });
    const receipt = await client.enqueue(wait);
    const killed = startProgram("wait", server.url, "killed");
    await progressOf(client, receipt.id); // which comes with the word that the task has been started
    killed.kill("SIGKILL");
    await once(killed, "exit");
    await client
      .worker(
        handle(wait, () => "done"),
        { maxTasks: 1, stopOn: [] },
      )
      .run();
    assert.equal(await client.result(receipt), "done");
    assert.equal((await client.get(receipt)).workerDeaths, 1);
  });
});
