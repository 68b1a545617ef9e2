// The examples of docs/guides/results.md.
import assert from "node:assert/strict";
import { Client, RowlockError, task } from "@rowlock/sdk";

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

// #region get
async function ownTask(user: string, id: string) {
  try {
    const info = await client.get(id); // see info.state, info.errors and info.result
    return info.labels.owner === user ? info : null; // for null, respond with 404
  } catch (e) {
    if (e instanceof RowlockError && ["not_found", "invalid"].includes(e.code)) return null;
    throw e;
  }
}

const { id } = await client.enqueue(square, { n: 7 }, { labels: { owner: "ada" } });
// #endregion
await client.wait(id);
const info = await ownTask("ada", id);
assert.deepEqual([info?.state, info?.result], ["completed", 49]);
assert.equal(await ownTask("bob", id), null);
for (const other of [receipt.id, "0000000000ZZZ", "not-an-id", ""]) assert.equal(await ownTask("ada", other), null);
await worker.stop();
client.close();
