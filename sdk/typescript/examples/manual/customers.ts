// A hold and a limit for one customer.
import assert from "node:assert/strict";
import { Client } from "@rowlock/sdk";

// #region hold
const client = new Client();
await client.queues.hold("sync", { fairKey: "acme" }, { duration: "20m", reason: "their API is down" });
// #endregion
assert.equal((await client.queues.holds("sync")).length, 1);
// #region hold
await client.queues.lift("sync", { fairKey: "acme" }); // resumes them early
// #endregion
assert.deepEqual(await client.queues.holds("sync"), []);
// #region limit
await client.queues.setKeyLimits("sync", "acme", { maxRunning: 20 });
// #endregion
assert.equal((await client.queues.keys("sync").next()).value?.maxRunning, 20);
