// The examples of docs/guides/steps-sleep.md.
import assert from "node:assert/strict";
import { steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";

const remind = console.log;

// #region sleep
const followUp = task("follow-up", async (order: number) => {
  await steps.sleep("pause", "3d");
  await steps.run("remind", () => remind(order));
});
// #endregion

const client = new TestClient();
const { id } = await client.enqueue(followUp, 7);
await client.run(followUp, { throwErrors: false });
const [sleep] = await client.steps(id);
assert.equal(Math.round((Number(sleep?.deadline) - Number(sleep?.startedAt)) / 60_000), 72 * 60);
