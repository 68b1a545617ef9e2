// The examples of docs/guides/producers.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region one
const client = new Client();
const sendEmail = task<{ to: string }>("send_email", { queue: "mail" });
const receipt = await client.enqueue(sendEmail, { to: "ada@example.com" });
console.log(receipt.id);
// #endregion
assert.equal((await client.get(receipt.id)).queue, "mail");

// #region many
const addresses = ["ada@example.com", "bob@example.com"];
const receipts = await client.enqueueMany(addresses.map((to) => sendEmail.of({ to })));
// #endregion
assert.equal(receipts.length, 2);

// #region defaults
const sendSms = task<{ to: string }>("send_sms", { queue: "sms", maxAttempts: 5 });
const { id } = await client.enqueue(sendSms, { to: "555-0100" }, { maxAttempts: 1 });
// #endregion
const info = await client.get(id);
assert.deepEqual([info.queue, info.maxAttempts], ["sms", 1]);

// #region labels
const labeled = await client.enqueue(sendEmail, { to: "ada@example.com" }, { labels: { region: "eu" } });
// #endregion
assert.equal((await client.get(labeled)).labels.region, "eu");
client.close();
