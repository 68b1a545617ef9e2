// Examples of docs/guides/timeouts.md.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Client, task } from "@rowlock/sdk";

// #region timeout
const report = task("report", { timeout: "30s" }, async (_: undefined, t) => {
  await setTimeout(3_600_000, null, { signal: t.signal }); // slow work; throws at the timeout
});
// #endregion

const client = new Client({ logger: null });
const receipt = await client.enqueue(report, undefined, { timeout: 100, maxAttempts: 1 });
const worker = client.worker(report);
void worker.run();
assert.equal((await client.wait(receipt)).reason, "attempts_exhausted");
await worker.stop();
assert.equal((await client.get(await client.enqueue(report))).timeout, 30_000);
