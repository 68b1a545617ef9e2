// Examples of docs/guides/dead-letters.md.
import assert from "node:assert/strict";
import { Client, Permanent, task } from "@rowlock/sdk";

const sendEmail = task("send_email", { queue: "mail" }, () => {
  throw new Permanent("no such mailbox");
});
// #region retry
const client = new Client();
// #endregion
const receipt = await client.enqueue(sendEmail);
await client.work(sendEmail, { maxTasks: 1 });
assert.equal((await client.get(receipt)).state, "dead_letter");
// #region retry
const queue = await client.queues.get("mail"); // with an empty name, list would cover all queues
for await (const dead of client.list({ queue: queue.name, states: ["dead_letter"] })) {
  console.log(dead.id, dead.reason, dead.errors);
  await client.retry(dead.id);
}
// #endregion
assert.equal((await client.get(receipt)).state, "pending");
