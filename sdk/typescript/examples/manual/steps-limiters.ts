// The example of docs/guides/steps-limiters.md. test/step-promises.test.ts also runs it, with retries and a cancellation.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import pLimit from "p-limit";

const mailed: string[] = [];
let running = 0;
let peak = 0;

async function mail(user: string, _key: string): Promise<void> {
  peak = Math.max(peak, ++running);
  await setTimeout(50);
  running--;
  mailed.push(user);
}

// #region limit
const newsletter = task("newsletter", async (users: string[]) => {
  const limit = pLimit(5);
  const send = (user: string) =>
    steps.run(`mail/${user}`, (key) => {
      const signal = steps.abortSignal();
      return limit(async () => {
        signal.throwIfAborted();
        await mail(user, key);
      });
    });
  await Promise.all(users.map(send));
});
// #endregion

const client = new TestClient();
const users = [..."abcdefghijkl"];
await client.enqueue(newsletter, users);
await client.run(newsletter);
assert.deepEqual(mailed.sort(), users);
assert.equal(peak, 5);
