// A hold and a limit for one customer.
import assert from "node:assert/strict";
import { Client } from "@rowlock/sdk";

// #region hold
const rowlock = new Client();
await rowlock.queues.hold("sync", { fairKey: "acme" }, { duration: "20m", reason: "their API is down" });
// #endregion
assert.equal((await rowlock.queues.holds("sync")).length, 1);
// #region hold
await rowlock.queues.lift("sync", { fairKey: "acme" }); // resumes them early
// #endregion
assert.deepEqual(await rowlock.queues.holds("sync"), []);
// #region limit
await rowlock.queues.setKeyLimits("sync", "acme", { maxRunning: 20 });
// #endregion
assert.equal((await rowlock.queues.keys("sync").next()).value?.maxRunning, 20);
