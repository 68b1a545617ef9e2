// Examples of docs/guides/testing.md.
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { Client, steps, task } from "@rowlock/sdk";
import { runTask, TestClient, useServer } from "@rowlock/sdk/testing";

// #region handler
const greet = task("greet", ({ name }: { name: string }) => `Hello ${name}`);

test("greets", async () => {
  const { outcome, result } = await runTask(greet, { name: "Ada" });
  assert.deepEqual([outcome, result], ["completed", "Hello Ada"]);
});
// #endregion

const signUp = (client: Client, name: string) => client.enqueue(greet, { name });

// #region enqueued
test("enqueues a greeting", async () => {
  const client = new TestClient();
  await signUp(client, "Ada"); // your code, which enqueues greet
  await client.assertEnqueued(greet, { name: "Ada" });
});
// #endregion

describe("with a server", () => {
  // #region server
  const client = new Client();
  useServer({ beforeEach, afterEach, client, worker: () => client.worker(greet), throwErrors: true });

  test("runs on a worker", async () => {
    const receipt = await client.enqueue(greet, { name: "Ada" });
    assert.equal(await client.result(receipt, { timeout: "30s" }), "Hello Ada");
  });
  // #endregion
});

test("receives the signal", async () => {
  const refund = task("refund", () => steps.wait<boolean>("approval", "3d"));
  // #region steps
  const { result } = await runTask(refund, undefined, { signals: { approval: true } });
  // #endregion
  assert.equal(result, true);
});
