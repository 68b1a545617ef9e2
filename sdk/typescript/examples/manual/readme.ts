// The TypeScript example of README.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region task
const options = { queue: "mail", maxAttempts: 5, timeout: "30s" } as const;
const welcome = task("welcome", options, async ({ to }: { to: string }) => {
  return `sent to ${to}`;
});

const client = new Client();
const receipt = await client.enqueue(welcome, { to: "ada@example.com" });
await client.work(welcome, { untilEmpty: true }); // or in another process
console.log(await client.result(receipt));
// #endregion
assert.equal(await client.result(receipt), "sent to ada@example.com");
