// A queue's defaults and retention.
import assert from "node:assert/strict";
import { Client } from "@rowlock/sdk";

// #region defaults
const client = new Client();
await client.queues.set("mail", { maxAttempts: 5, timeout: "1m" });
// #endregion
// #region retention
await client.queues.set("mail", { retention: "168h", retentionBytes: 10 * 2 ** 30 });
// #endregion
const { settings } = await client.queues.get("mail");
assert.deepEqual([settings.maxAttempts, settings.timeout], [5, 60_000]);
assert.deepEqual([settings.retention, settings.retentionBytes], [604_800_000, 10 * 2 ** 30]);
