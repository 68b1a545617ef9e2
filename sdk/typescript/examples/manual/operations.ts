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
async function moveAll(from: string, to: string) {
  const { name: queue } = await client.queues.get(from);
  const ids = [];
  const states = ["scheduled", "blocked", "pending", "dead_letter"] as const;
  for await (const t of client.list({ queue, states, omitPayload: true })) ids.push(t.id);
  return client.move(to, ids);
}
// #endregion

for (const missing of ["", undefined, null]) await assert.rejects(moveAll(missing as string, "slow"));
const refused = (await moveAll("mail", "slow")).filter((change) => change.error);
assert.deepEqual([refused, (await client.get(other)).queue, (await client.get(bystander)).queue], [[], "slow", "sms"]);
