// The examples of docs/guides/unique.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region unique
const client = new Client();
const invoice = task<{ order: number }>("invoice", { uniqueMode: "return" });
const receipt = await client.enqueue(invoice, { order: 42 }, { unique: "invoice:42" });
// #endregion
const again = await client.enqueue(invoice, { order: 42 }, { unique: "invoice:42" });
assert.deepEqual([again.id, again.existing], [receipt.id, true]);

// #region find
// Also wait, result, reschedule and cancel.
const info = await client.get({ queue: "default", unique: "invoice:42" });
// #endregion
assert.equal(info.id, receipt.id);
client.close();
