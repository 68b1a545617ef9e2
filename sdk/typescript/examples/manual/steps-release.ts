// The middleware of docs/guides/steps.md that releases what a run holds.
import assert from "node:assert/strict";
import { Client, type RunningTask, steps, task, type WorkerMiddleware } from "@rowlock/sdk";

const pool = {
  free: 2,
  async connect() {
    assert.ok(pool.free > 0, "the pool is exhausted");
    pool.free--;
    return { release: () => void pool.free++ };
  },
};
const failed = new Set<number>();
/** Fails once for each order. */
function ship(_connection: unknown, order: number): void {
  if (failed.has(order)) return;
  failed.add(order);
  throw new Error("502");
}
const client = new Client();

// #region release
const held = new WeakMap<RunningTask, (() => unknown)[]>();

const releaseHeld: WorkerMiddleware = async (_payload, t, next) => {
  const releases: (() => unknown)[] = [];
  held.set(t, releases);
  try {
    return await next();
  } finally {
    for (const release of releases.reverse()) await release();
  }
};

const fulfil = task("fulfil", async (order: number, t) => {
  const connection = await pool.connect();
  held.get(t)?.push(() => connection.release()); // instead of try and finally
  await steps.run("ship", () => ship(connection, order));
});

const worker = client.worker([fulfil], { concurrency: 2, middleware: [releaseHeld] });
// #endregion

const working = worker.run();
const options = { maxAttempts: 2, backoff: { delays: ["200ms"] } } as const;
for (const receipt of await client.enqueueMany([1, 2, 3, 4].map((order) => fulfil.of(order, options))))
  await client.result(receipt);
assert.ok(worker.stats.suspended > 0);
assert.equal(worker.stats.failed, 0);
assert.equal(pool.free, 2);
await worker.stop();
await working;
client.close();
