// The examples of docs/guides/steps.md.
import assert from "node:assert/strict";
import { Client, steps, task } from "@rowlock/sdk";

const quote = (order: number) => order * 6;
const pay = (amount: number, key: string) => `${amount} ${key}`;

// #region run
const checkout = task("checkout", async (order: number) => {
  const amount = await steps.run("quote", () => quote(order));
  return steps.run("pay", (idempotencyKey) => pay(amount, idempotencyKey));
});
// #endregion

const fixedName = task("fixed-name", async () => {
  for (const order of [1, 2]) await steps.run("quote", () => quote(order));
});

const client = new Client();
const working = client.work([checkout, fixedName]);
const receipt = await client.enqueue(checkout, 7);
assert.equal(await client.result(receipt), `42 ${receipt.id}/pay`);
assert.equal((await client.wait(await client.enqueue(fixedName))).state, "dead_letter");
client.close();
await working;
