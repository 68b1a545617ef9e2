// A callback that adds up the results of a batch.
import assert from "node:assert/strict";
import { Client, handle, task } from "@rowlock/sdk";

// #region batch
const load = task("load", (_: { file: string }) => 100);
const summarize = task<undefined, number>("summarize");

const client = new Client();
const batch = await client.batches.create({ name: "nightly", onSuccess: summarize.of() });
for (const file of ["a.csv", "b.csv"]) await client.enqueue(load, { file }, { inBatch: batch.id });
await client.batches.close(batch.id);
// #endregion
// #region results
const summarizer = handle(summarize, async (_, t) => {
  let rows = 0;
  for await (const { result } of client.list({ batchId: t.callbackOf, states: ["completed"] })) {
    rows += Number(result);
  }
  return rows;
});
// #endregion
await client.work([load, summarizer], { maxTasks: 3 });
const { onSuccess } = await client.batches.wait(batch.id);
assert.equal(await client.result(onSuccess?.taskId ?? ""), 200);
