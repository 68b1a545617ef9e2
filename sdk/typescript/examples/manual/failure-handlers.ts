// The example of failure handlers in docs/guides/dead-letters.md.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Client, failureHandler, task } from "@rowlock/sdk";

// #region handler
const chargeFailed = failureHandler("charge_failed", (order: number, { failure }) => {
  console.log(`order ${order} was not charged: ${failure.reason}: ${failure.error ?? ""}`);
});

const charge = task("charge", { maxAttempts: 1, onFailure: chargeFailed }, (order: number) => {
  throw new Error(`the bank is down for order ${order}`);
});
// #endregion

const client = new Client({ logger: null });
const { id } = await client.enqueue(charge, 7);
const worker = client.worker(charge);
const completed = once(worker, "completed");
void worker.run();
const [{ kind, failure }] = await completed;
assert.deepEqual([kind, failure.taskId], ["charge_failed", id]);
await worker.stop();
