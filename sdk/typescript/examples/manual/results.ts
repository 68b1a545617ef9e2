// The examples of docs/guides/results.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region wait
const client = new Client();
const square = task("square", ({ n }: { n: number }) => n * n);
// #endregion
const worker = client.worker(square);
void worker.run();
// #region wait
const receipt = await client.enqueue(square, { n: 7 });
console.log(await client.result(receipt, { timeout: "30s" }));
// #endregion

const { id } = receipt;
// #region get
const { state, result } = await client.get(id);
// #endregion
assert.deepEqual([state, result], ["completed", 49]);
await worker.stop();
client.close();
