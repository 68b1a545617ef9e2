// The examples of docs/guides/operations.md.
import assert from "node:assert/strict";
import { Client } from "@rowlock/sdk";

const client = new Client();
const selected = await client.enqueue("send", null, { queue: "mail", labels: { campaign: "spring" } });
const other = await client.enqueue("send", null, { queue: "mail" });
const bystander = await client.enqueue("send", null, { queue: "sms", labels: { campaign: "spring" } });

// #region cancel
const spring = { queue: "mail", where: 'labels.campaign == "spring"' };
console.log((await client.operations.count("cancel", spring)).matched);
const { id } = await client.operations.start("cancel", spring);
const { state, changed, failed } = await client.operations.wait(id);
// #endregion

assert.deepEqual([state, changed, failed], ["done", 1, 0]);
assert.deepEqual([await selected.state(), await other.state()], ["cancelled", "pending"]);

// #region move
const ids = [];
const states = ["scheduled", "blocked", "pending", "dead_letter"] as const;
for await (const t of client.list({ queue: "mail", states, omitPayload: true })) ids.push(t.id);
const refused = (await client.move("slow", ids)).filter((change) => change.error);
// #endregion

assert.deepEqual([refused, (await client.get(other)).queue, (await client.get(bystander)).queue], [[], "slow", "sms"]);
