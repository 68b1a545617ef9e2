// A hold and a limit for one customer.
import assert from "node:assert/strict";
import { Client, type EnqueueMiddleware } from "@rowlock/sdk";

// #region hook
const byCustomer: EnqueueMiddleware = (t) => {
  const customer = (t.payload as { customer?: string } | undefined)?.customer;
  return customer ? { ...t, options: { fairKey: customer, ...t.options } } : t;
};
const producer = new Client({ middleware: [byCustomer] });
// #endregion
assert.equal((await producer.get(await producer.enqueue("sync", { customer: "acme" }))).fairKey, "acme");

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
