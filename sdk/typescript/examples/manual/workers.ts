// Examples of docs/guides/workers.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region worker
const sendEmail = task("send_email", { queue: "mail" }, async ({ to }: { to: string }, t) => {
  console.log("task", t.id, "attempt", t.attempt);
  return `sent to ${to}`;
});

const client = new Client();
const worker = client.worker([sendEmail], { concurrency: 8 });
// #endregion
const receipt = await client.enqueue(sendEmail, { to: "ada" });
worker.on("completed", () => void worker.stop());
// #region worker
await worker.run(); // until SIGTERM or worker.stop()
// #endregion
assert.equal(await client.result(receipt), "sent to ada");
