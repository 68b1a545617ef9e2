// The examples of docs/guides/steps-races.md.
import assert from "node:assert/strict";
import { Client, steps, task } from "@rowlock/sdk";

const quote = async (carrier: string, _signal: AbortSignal) => (carrier === "ups" ? 7 : new Promise<number>(() => {}));

// #region first
const choose = task("choose", async () => {
  const winner = await steps.first("carrier", [
    steps.candidate("dhl", () => quote("dhl", steps.abortSignal())),
    steps.candidate("ups", () => quote("ups", steps.abortSignal())),
    steps.timer("late", "1m"),
  ]);
  return winner.name;
});
// #endregion

const client = new Client();
const working = client.work(choose);
assert.equal(await client.result(await client.enqueue(choose)), "ups");
client.close();
await working;
