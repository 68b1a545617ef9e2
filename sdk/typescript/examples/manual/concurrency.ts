// Concurrency and rate limits across all workers.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region running
const client = new Client();
await client.queues.set("mail", { maxRunning: 5 });
// #endregion
// #region rate
await client.queues.set("mail", { rate: { tasks: 30, per: "1m", burst: 1 } });
// #endregion
// #region key
await client.queues.set("mail", { keyMaxRunning: 2, keyRate: { tasks: 10, per: "1m" } });
// #endregion
const { settings } = await client.queues.get("mail");
assert.deepEqual([settings.maxRunning, settings.keyMaxRunning, settings.keyRate?.tasks], [5, 2, 10]);
assert.deepEqual(settings.rate, { tasks: 30, per: 60_000, burst: 1 });

const syncContact = task<{ id: number }>("sync_contact", { queue: "crm" });
const syncDeal = task<{ id: number }>("sync_deal", { queue: "crm" });

await client.queues.set("crm", { rate: { tasks: 100, per: "1m", burst: 1 } });
await client.enqueueMany([syncContact.of({ id: 7 }), syncDeal.of({ id: 8 })]);
const crm = await client.queues.get("crm");
assert.deepEqual([crm.pending, crm.settings.rate?.tasks], [2, 100]);
