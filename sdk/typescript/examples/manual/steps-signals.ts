// The examples of docs/guides/steps-signals.md.
import assert from "node:assert/strict";
import { Client, SignalTimeout, steps, task } from "@rowlock/sdk";

// #region wait
const review = task("review", async () => {
  try {
    return await steps.wait<boolean>("approval", "3d");
  } catch (e) {
    if (e instanceof SignalTimeout) return false;
    throw e;
  }
});

const client = new Client(); // in the sender
const receipt = await client.enqueue(review);
await client.signal(receipt.id, "approval", true);
// #endregion

// #region receive
const shop = task("shop", async () => {
  const cart = await steps.checkpoint<string[]>("cart", []);
  while (!cart.value.includes("checkout")) {
    const item = await steps.receive<string>("turn/item", "items");
    await cart.save([...cart.value, item], { forget: "turn/" });
  }
});

await client.send(shop.of(undefined, { unique: "ada" }), "items", "tea", { messageId: "m1" });
// #endregion

const { id } = await client.send({ queue: "default", unique: "ada" }, "items", "checkout");
const working = client.work([review, shop]);
assert.equal(await client.result(receipt), true);
await client.wait(id);
assert.deepEqual((await client.waitForCheckpoint(id, "cart")).value, ["tea", "checkout"]);
client.close();
await working;
