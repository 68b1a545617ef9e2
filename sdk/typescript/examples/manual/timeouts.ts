// Examples of docs/guides/timeouts.md.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Client, task, type WorkerMiddleware } from "@rowlock/sdk";

// #region timeout
const report = task("report", { timeout: "30s" }, async (_: undefined, t) => {
  await setTimeout(3_600_000, null, { signal: t.signal }); // slow work; throws at the timeout
});
// #endregion

const client = new Client({ logger: null });
const receipt = await client.enqueue(report, undefined, { timeout: 1000, maxAttempts: 1 });
let attempt: Promise<unknown> = Promise.resolve();
const recordAttempt: WorkerMiddleware = (_payload, _t, next) => {
  attempt = next();
  return attempt;
};
const worker = client.worker(report, { middleware: [recordAttempt] });
void worker.run();
assert.equal((await client.wait(receipt)).reason, "attempts_exhausted");
await assert.rejects(attempt, { name: "AbortError" });
await worker.stop();
assert.equal((await client.get(await client.enqueue(report))).timeout, 30_000);
