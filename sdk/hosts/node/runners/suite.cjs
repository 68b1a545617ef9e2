// An application's tests, for Jest and Vitest. Timers and the date are fake, from before the SDK is loaded.
const { readFile } = require("node:fs/promises");
const { join } = require("node:path");
const { deserialize, serialize } = require("node:v8");

/** Returns a copy in the realm of Node.js itself, which under Jest is not the test's. */
const foreign = (value) => deserialize(serialize(value));

module.exports = function suite({ describe, test, beforeEach, afterEach, expect, advance, sdk, testing }) {
  const { Client, Permanent, sandboxed, steps, task } = sdk;
  const queue = process.env.QUEUE;
  const rowlock = new Client({ logger: null });

  test("a worker that is replaced in the middle of a task loses and repeats nothing", async () => {
    const ledger = [];
    let started;
    const running = new Promise((resolve) => (started = resolve));
    const ship = task("ship", { queue }, async (order) => {
      ledger.push(`start ${order}`);
      started();
      if (order === 1) await new Promise((resolve) => setTimeout(resolve, 3_600_000));
      ledger.push(`end ${order}`);
    });
    const receipts = await rowlock.enqueueMany([ship.of(1), ship.of(2)]);
    const worker = rowlock.worker(ship, { concurrency: 1 });
    void worker.run();
    await running;
    const stopped = worker.stop();
    advance(3_600_000);
    await stopped;
    await rowlock.work(ship, { maxTasks: 1 });
    expect(ledger).toEqual(["start 1", "end 1", "start 2", "end 2"]);
    for (const receipt of receipts)
      expect(await rowlock.get(receipt)).toMatchObject({ state: "completed", attempt: 1 });
  });

  test("the fake date does not expire the session, and steps suspend and resume", async () => {
    const slow = task("slow", { queue }, async (_, t) => {
      await steps.run("wait", async () => {
        t.progress(1);
        while (!(await rowlock.get(t.id)).progress); // until a heartbeat has been sent
        t.signal.throwIfAborted();
      });
      await steps.sleep("nap", "50ms");
      return "done";
    });
    const receipt = await rowlock.enqueue(slow);
    const worker = rowlock.worker(slow);
    void worker.run();
    expect(await rowlock.result(receipt)).toBe("done");
    await worker.stop();
    expect(worker.stats).toMatchObject({ completed: 1, released: 0, refused: 0 });
  });

  test("values and errors of Node.js itself are recognized", async () => {
    const client = new testing.TestClient();
    const runAt = foreign(new Date(4e12));
    expect(Number((await client.get(await client.enqueue("t", null, { runAt }))).runAt)).toBe(4e12);
    await expect(client.enqueue("t", foreign(new Map([[1, 2]])))).rejects.toThrow(/Map/);
    await client.enqueue("dated", { at: new Date(1) });
    await client.assertEnqueued("dated", { at: foreign(new Date(1)) });
    await expect(client.assertEnqueued("dated", { at: foreign(new Date(2)) })).rejects.toThrow();
    const missing = await readFile(join(__dirname, "missing")).catch((e) => e);
    expect(new Permanent(missing).message).toMatch(/^ENOENT: no such file/);
  });

  test("a sandboxed handler runs in the test's process, and in its own", async () => {
    const double = sandboxed(task("double", { queue }), join(__dirname, "double.cjs"));
    expect([...(await testing.runTask(double, 100)).result]).toEqual([200]);
    const receipt = await rowlock.enqueue(double, 100);
    await rowlock.work(double, { maxTasks: 1 });
    expect([...(await rowlock.result(receipt))]).toEqual([200]);
  });

  describe("useServer", () => {
    const rowlock = new Client({ logger: null });
    const double = task("double", (n) => 2 * n);
    const middleware = [async (_payload, _t, next) => (await next()) + 1];
    const worker = () => rowlock.worker(double, { middleware });
    beforeEach(() => expect(rowlock.queues.purge(queue)).rejects.toThrow(/no test server/));
    testing.useServer({ beforeEach, afterEach, client: rowlock, worker, throwErrors: true });

    test.each([1, 2])("test %i has an empty server and the application's worker", async (n) => {
      const receipt = await rowlock.enqueue(double, n);
      expect(receipt.id).toBe("0000000000001");
      expect(await rowlock.result(receipt)).toBe(2 * n + 1);
    });
  });
};
