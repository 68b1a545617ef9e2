// Testing a producer and a handler without a server.
import assert from "node:assert/strict";
import { type Client, Permanent, task } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";

const mail = task("mail", { queue: "mail" }, ({ to }: { to: string }) => {
  if (!to.includes("@")) throw new Permanent("not an address");
  return `sent to ${to}`;
});
async function signUp(rowlock: Client, address: string): Promise<void> {
  await rowlock.enqueue(mail, { to: address }, { delay: "1h" });
}

const rowlock = new TestClient();
await signUp(rowlock, "ada@example.com");
await rowlock.assertEnqueued(mail, { to: "ada@example.com" }, { queue: "mail" });
rowlock.advance("1h");
const [sent] = await rowlock.run(mail, { throwErrors: true });
console.log(sent?.result);

assert.equal((await runTask(mail, { to: "ada" })).outcome, "permanent");
// Output:
// sent to ada@example.com
