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

const charge = await client.enqueue("charge", null, { queue: "payments" });
const confirmation = await client.enqueue(sendEmail, undefined, { dependsOn: [charge.id] });
await client.cancel(charge.id);
assert.equal((await client.wait(confirmation)).reason, "dependency_failed");

// #region retry
const queue = await client.queues.get("mail"); // with an empty name, list would cover all queues
const deadLetters = { queue: queue.name, states: ["dead_letter"] } as const;
for await (const dead of client.list(deadLetters)) {
  console.log(dead.id, dead.reason, dead.errors);
}
const operation = await client.operations.start("retry", deadLetters);
await client.operations.wait(operation.id);
// #endregion
assert.deepEqual([await receipt.state(), await confirmation.state()], ["pending", "dead_letter"]);
