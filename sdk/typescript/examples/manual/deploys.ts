// Examples of docs/guides/deploys.md.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Client, task } from "@rowlock/sdk";

const sendEmail = task("send_email", async (_: undefined, t) => {
  process.kill(process.pid, "SIGTERM");
  await setTimeout(100, null, { signal: t.signal });
});
// #region grace
const client = new Client();
// #endregion
const receipt = await client.enqueue(sendEmail);
// #region grace
await client.work([sendEmail], { gracePeriod: "1m" });
// #endregion
assert.equal((await client.get(receipt)).state, "completed");
