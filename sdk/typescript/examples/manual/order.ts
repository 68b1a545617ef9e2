// Tasks that run one at a time for each key.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region ordered
const book = task<{ cents: number }>("book");
const client = new Client();
await client.enqueue(book, { cents: 1250 }, { ordered: "account-4711" });
// #endregion
// #region singleton
await client.enqueue(book, { cents: 300 }, { singleton: "account-42" });
// #endregion
const stored = [];
for await (const t of client.list()) stored.push(`${t.singletonKey} ${Boolean(t.ordered)}`);
assert.deepEqual(stored, ["account-4711 true", "account-42 false"]);
