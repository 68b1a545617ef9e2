// Tenants that take turns.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region fair
const exportMonth = task<{ month: string }>("export");
const client = new Client();
const receipt = await client.enqueue(exportMonth, { month: "2026-10" }, { fairKey: "acme" });
// #endregion
assert.equal((await client.get(receipt.id)).fairKey, "acme");

// #region time
await client.queues.set("default", { fairness: "time" });
// #endregion
// #region begun
await client.queues.set("default", { begunFirst: true });
// #endregion
const { settings } = await client.queues.get("default");
assert.equal(settings.fairness, "time");
assert.equal(settings.begunFirst, true);
