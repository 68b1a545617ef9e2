// The examples of docs/guides/debounce.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region debounce
const client = new Client();
const reindex = task<{ rev: number }>("reindex");
const debounce = { key: "page-7", delay: "10s", limit: "5m" } as const;
const receipt = await client.enqueue(reindex, { rev: 8 }, { debounce });
// #endregion
const info = await client.get(receipt.id);
assert.equal(Number(info.runAt) - Number(info.enqueuedAt), 10_000);
await client.enqueue(reindex, { rev: 9 }, { debounce });
assert.deepEqual((await client.get(receipt.id)).payload, { rev: 9 });

// #region throttle
await client.enqueue(reindex, { rev: 8 }, { unique: "page-9", uniqueMode: "return", uniqueFor: "1m" });
// #endregion
await client.cancel({ queue: "default", unique: "page-9" });
await assert.rejects(client.enqueue(reindex, { rev: 9 }, { unique: "page-9" }), { code: "conflict" });
client.close();
