// Examples of docs/guides/cancel.md.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Client, task } from "@rowlock/sdk";

// #region notice
const exportPages = task("export", async ({ pages }: { pages: number }, t) => {
  for (let page = 0; page < pages; page++) {
    t.signal.throwIfAborted(); // or pass t.signal to calls such as fetch
    await setTimeout(100); // export one page
  }
});
// #endregion

// #region cancel
const client = new Client();
// #endregion
const receipt = await client.enqueue(exportPages, { pages: 300 });
const worker = client.worker(exportPages, { maxTasks: 1 });
const started = new Promise<AbortSignal>((resolve) => worker.on("active", (t) => resolve(t.signal)));
const ended = worker.run();
const signal = await started;
// #region cancel
await client.cancel(receipt.id);
// #endregion
assert.equal((await client.get(receipt)).state, "cancelled");
await ended;
assert.equal(signal.reason.why, "cancelled");

const nothing = task("nothing", () => {});
const completed = await client.enqueue(nothing);
await client.work(nothing, { untilEmpty: true });
await assert.rejects(client.cancel(completed.id), { code: "state" });
