// Examples of docs/guides/retries.md.
import assert from "node:assert/strict";
import { Client, Permanent, task } from "@rowlock/sdk";

// #region fixed
const charge = task("charge", { maxAttempts: 4, backoff: { delays: ["1m"] } }, () => {
  throw new Error("the bank is down");
});
// #endregion
// #region exponential
const backoff = { initial: "10s", multiplier: 2, maximum: "10m" } as const;
const ship = task("ship", { backoff }, () => {});
// #endregion
// #region permanent
const refund = task("refund", () => {
  throw new Permanent("no such order");
});
// #endregion

const client = new Client({ logger: null });
const stored = async ({ id }: { id: string }) => JSON.stringify(await client.call("GET", `/tasks/${id}`));
assert.match(await stored(await client.enqueue(charge)), /"delays_seconds":\[60\]/);
assert.match(await stored(await client.enqueue(ship)), /"initial_seconds":10,"maximum_seconds":600/);
const worker = client.worker([charge, refund]);
void worker.run();
const charged = await client.wait(await client.enqueue(charge, undefined, { backoff: { delays: [10] } }));
assert.deepEqual([charged.reason, charged.attempt], ["attempts_exhausted", 4]);
const refunded = await client.wait(await client.enqueue(refund));
assert.deepEqual([refunded.reason, refunded.attempt], ["failed", 1]);
await worker.stop();
