// The example of docs/guides/operations.md.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { Client } from "@rowlock/sdk";

const client = new Client();
const selected = await client.enqueue("send", null, { queue: "mail", labels: { campaign: "spring" } });
const other = await client.enqueue("send", null, { queue: "mail" });

// #region cancel
const spring = { queue: "mail", where: 'labels.campaign == "spring"' };
const body = { action: "cancel", selection: spring };
await new Client().call("POST", "/operations", body, { requestId: randomUUID() });
// #endregion

assert.equal((await client.wait(selected.id)).state, "cancelled");
assert.equal(await other.state(), "pending");
