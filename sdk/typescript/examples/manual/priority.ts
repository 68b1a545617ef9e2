// The examples of docs/guides/priority.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region urgent
const client = new Client();
const resetPassword = task<{ user: number }>("reset_password", { queue: "mail" });
const receipt = await client.enqueue(resetPassword, { user: 7 }, { priority: 9 });
// #endregion
assert.equal((await client.get(receipt.id)).priority, 9);

// #region change
await client.reschedule(receipt.id, { priority: 2 });
// #endregion
assert.equal((await client.get(receipt.id)).priority, 2);

// #region aging
await client.queues.set("mail", { priorityAging: "30s" });
// #endregion
assert.equal((await client.queues.get("mail")).settings.priorityAging, 30_000);
client.close();
