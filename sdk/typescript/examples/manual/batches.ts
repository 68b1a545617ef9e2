// A callback that adds up the results of a batch.
import assert from "node:assert/strict";
import { Client, handle, Permanent, task } from "@rowlock/sdk";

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
  if (!t.callbackOf) throw new Permanent("this task is not the callback of a batch");
  const { id, completed } = await client.batches.get(t.callbackOf);
  const rows = [];
  for await (const { result } of client.list({ batchId: id, states: ["completed"] })) {
    rows.push(Number(result));
  }
  if (rows.length !== completed) throw new Permanent(`found ${rows.length} of ${completed} results`);
  return rows.reduce((sum, n) => sum + n, 0);
});
// #endregion
await client.work([load, summarizer], { maxTasks: 3 });
const { onSuccess } = await client.batches.wait(batch.id);
assert.equal(await client.result(onSuccess?.taskId ?? ""), 200);

// Run again, it adds up the same batch. Without a batch, it fails.
await client.enqueue(load, { file: "other.csv" });
await client.work(load, { maxTasks: 1 });
const [copy] = await client.retry(onSuccess?.taskId ?? "", { unfinishedOnly: false });
const stray = await client.enqueue(summarize);
await client.work(summarizer, { maxTasks: 2 });
assert.equal(await client.result(copy?.newId ?? ""), 200);
await assert.rejects(client.result(stray), /not the callback of a batch/);

// It also fails if a result is gone.
const { value: member } = await client.list({ batchId: batch.id, states: ["completed"] }).next();
await client.delete(member?.id ?? "");
const [incomplete] = await client.retry(onSuccess?.taskId ?? "", { unfinishedOnly: false });
await client.work(summarizer, { maxTasks: 1 });
await assert.rejects(client.result(incomplete?.newId ?? ""), /found 1 of 2 results/);
