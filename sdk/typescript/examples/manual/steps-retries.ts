// The examples of docs/guides/steps-retries.md.
import assert from "node:assert/strict";
import { steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";

let attempts = 0;
const ship = (_order: number, _signal: AbortSignal) => assert.fail(`attempt ${++attempts}`);

// #region retry
const deliver = task("deliver", async (order: number) => {
  await steps.run("ship", () => ship(order, steps.abortSignal()), {
    maxAttempts: 3,
    backoff: { delays: ["1m"] },
    timeout: "30s",
    final: [RangeError],
  });
});
// #endregion

const client = new TestClient();
const { id } = await client.enqueue(deliver, 7);
await client.run(deliver, { throwErrors: false });
const [sleep] = await client.steps(id);
assert.equal(Math.round((Number(sleep?.deadline) - Number(sleep?.startedAt)) / 60_000), 1);
await client.run(deliver, { scheduled: true, throwErrors: false });
assert.deepEqual([attempts, (await client.get(id)).state], [3, "dead_letter"]);
