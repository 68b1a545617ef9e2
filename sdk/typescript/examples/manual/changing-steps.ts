// The examples of docs/guides/changing-steps.md.
import assert from "node:assert/strict";
import { Client, steps, task } from "@rowlock/sdk";

const checked: number[] = [];
const checkFraud = (order: number) => checked.push(order);
const pay = (order: number, key: string) => `${order} ${key}`;

const checkout = task("checkout", async (order: number) => {
  // #region add
  if (await steps.patched("fraud-check")) await steps.run("fraud-check", () => checkFraud(order));
  // #endregion
  // #region rename
  const name = (await steps.patched("payment")) ? "payment" : "charge";
  return steps.run(name, (key) => pay(order, key), { keyName: "charge" });
  // #endregion
});

const client = new Client();
const working = client.work(checkout);
const receipt = await client.enqueue(checkout, 7);
assert.deepEqual([await client.result(receipt), checked], [`7 ${receipt.id}/charge`, [7]]);
client.close();
await working;
