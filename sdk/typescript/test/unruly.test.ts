// Handlers in the worker's own process that hang, block or crash it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, it } from "node:test";
import { RowlockError, task } from "@rowlock/sdk";
import { progressOf, startProgram, until } from "./programs.ts";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile({ flags: ["--session-ttl", "6s"] });

describe("an in-process handler", { timeout: 240_000, concurrency: true }, () => {
  it("that outlives its timeout is reported, frees its slot, and is not run twice at once", async () => {
    const warnings: string[] = [];
    const own = server.client({ logger: { info() {}, warn: (m) => warnings.push(m) } });
    const finishers: (() => void)[] = [];
    const options = { queue: "hangs", timeout: "2s", backoff: { delays: ["10ms"] } } as const;
    const hang = task("hang", options, () =>
      finishers.length > 0 ? undefined : new Promise<void>((r) => finishers.push(r)),
    );
    const mail = task("mail", { queue: "hangs" }, () => {});
    const worker = own.worker([hang, mail], { concurrency: 1, stopOn: [] });
    let starts = 0;
    worker.on("active", (t) => void (t.kind === "hang" && starts++));
    const stuck = once(worker, "stuck");
    void worker.run();
    const receipt = await client.enqueue(hang);
    assert.equal((await stuck)[0].id, receipt.id);
    assert.equal(worker.healthy, false);
    await until(() => warnings.some((w) => /earlier attempt is still running/.test(w)));
    assert.equal((await client.wait(await client.enqueue(mail))).state, "completed");
    assert.equal(starts, 1);
    assert.ok(warnings.some((w) => /still running after its timeout/.test(w)));
    finishers[0]?.();
    assert.equal((await client.wait(receipt)).state, "completed");
    assert.equal(worker.healthy, true);
    await worker.stop();
    own.close();
  });

  it("stops the worker when too many are stuck", async () => {
    const hang = task(
      "hang",
      { queue: "stuck", timeout: "1s", backoff: { delays: ["10ms"] } },
      () => new Promise(() => {}),
    );
    await client.enqueueMany([hang.of(), hang.of()]);
    await assert.rejects(
      client.work(hang, { maxStuck: 1, stopOn: [] }),
      (e) => RowlockError.is(e) && e.reason === "stuck_handlers",
    );
  });

  it("that blocks the event loop past its timeout ends the process", async () => {
    await client.enqueue("block", undefined, { queue: "blocks", timeout: "2s" });
    assert.deepEqual(await once(startProgram("unruly", server.url, "blocks"), "exit"), [null, "SIGKILL"]);
  });

  it("that blocks the event loop does not hold back prefetched tasks", async () => {
    const block = task("block", { queue: "prefetches" });
    const [first] = await client.enqueueMany(Array.from({ length: 20 }, () => block.of()));
    const program = startProgram("unruly", server.url, "prefetches");
    await progressOf(client, first?.id ?? "");
    await until(async () => (await client.queues.get("prefetches")).pending === 19);
    program.kill("SIGKILL");
  });

  it("that crashes the process at once is quarantined, even among quick tasks of its kind", async () => {
    const crash = task<boolean>("crash", { queue: "crashes" });
    await client.enqueueMany(Array.from({ length: 100 }, () => crash.of(false)));
    const receipt = await client.enqueue(crash, true, { maxWorkerDeaths: 1 });
    let crashes = 0;
    for (; (await client.get(receipt)).state !== "dead_letter"; crashes++) {
      assert.ok(crashes < 2, "only the first crash may go uncounted");
      await once(startProgram("unruly", server.url, "crashes"), "exit");
      await client.waitUntilLeft(receipt, "running");
    }
    assert.equal((await client.get(receipt)).reason, "poison");
    assert.equal((await client.queues.get("crashes")).deadLetter, 1);
  });

  it("that ignores SIGTERM ends with the process, and is released without counting an attempt", async () => {
    const receipt = await client.enqueue("ignore", undefined, { queue: "ignores" });
    const program = startProgram("unruly", server.url, "ignores");
    await progressOf(client, receipt.id);
    program.kill("SIGTERM");
    assert.deepEqual(await once(program, "exit"), [0, null]);
    const t = await client.get(receipt);
    assert.deepEqual([t.state, t.attempt, t.workerDeaths], ["pending", 0, 0]);
  });
});
