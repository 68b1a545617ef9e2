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

const rowlock = new Client();
const working = rowlock.work(choose);
assert.equal(await rowlock.result(await rowlock.enqueue(choose)), "ups");
rowlock.close();
await working;
