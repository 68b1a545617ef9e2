// The examples of docs/guides/delays.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region delay
const client = new Client();
const remind = task<{ user: number }>("remind");
let receipt = await client.enqueue(remind, { user: 7 }, { delay: "10m" }); // or milliseconds
// #endregion
let info = await client.get(receipt.id);
assert.equal(Number(info.runAt) - Number(info.enqueuedAt), 600_000);

// #region at
const runAt = new Date("2030-01-31T08:00:00Z");
receipt = await client.enqueue(remind, { user: 7 }, { runAt });
// #endregion
if (runAt > new Date()) assert.deepEqual((await client.get(receipt.id)).runAt, runAt);

// #region reschedule
await client.reschedule(receipt.id, { delay: "1h" });
// #endregion
info = await client.get(receipt.id);
assert.equal(Math.round((Number(info.runAt) - Date.now()) / 3_600_000), 1);

// #region ttl
receipt = await client.enqueue(remind, { user: 7 }, { ttl: "5m" });
// #endregion
info = await client.get(receipt.id);
assert.equal(Number(info.expiresAt) - Number(info.enqueuedAt), 300_000);
client.close();
