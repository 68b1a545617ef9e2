// The examples of docs/guides/steps-cancel.md.
import assert from "node:assert/strict";
import { StepFailed, steps, TaskCancelled, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";

const refunded: number[] = [];
const charge = (_order: number) => {};
const ship = (_order: number) => assert.fail("no carrier");
const refund = (order: number) => refunded.push(order);

// #region undo
const purchase = task("purchase", async (order: number) => {
  try {
    await steps.run("charge", () => charge(order));
    await steps.run("ship", () => ship(order), { maxAttempts: 5 });
  } catch (e) {
    if (e instanceof StepFailed || e instanceof TaskCancelled) {
      await steps.shield(() => steps.run("refund", () => refund(order)));
    }
    throw e;
  }
});
// #endregion

const client = new TestClient();
const { id } = await client.enqueue(purchase, 7);
await client.run(purchase, { throwErrors: false });
await client.cancel(id, { grace: "10m" });
await client.run(purchase);
assert.deepEqual([refunded, (await client.get(id)).state], [[7], "cancelled"]);
