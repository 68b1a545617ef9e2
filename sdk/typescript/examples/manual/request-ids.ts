// The examples of docs/guides/request-ids.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region id
const client = new Client();
const ship = task<{ order: number }>("ship");
const receipt = await client.enqueue(ship, { order: 4711 }, { requestId: "ship-4711" });
// #endregion
assert.equal((await client.enqueue(ship, { order: 4711 }, { requestId: "ship-4711" })).id, receipt.id);
client.close();
