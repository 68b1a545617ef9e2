// The example of docs/guides/filters.md.
import assert from "node:assert/strict";
import { Client } from "@rowlock/sdk";

const wanted = await new Client().enqueue("send", null, { queue: "mail", fairKey: "42" });
await new Client().enqueue("send", null, { queue: "mail", fairKey: "43" });

// #region list
const client = new Client();
const where = 'fair_key == "42"';
for await (const info of client.list({ queue: "mail", states: ["pending"], where })) {
  console.log(info.id, info.kind, info.state);
}
// #endregion

const found: string[] = [];
for await (const info of client.list({ queue: "mail", states: ["pending"], where })) found.push(info.id);
assert.deepEqual(found, [wanted.id]);
