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

// #region list
async function* tasksOf(user: string) {
  const where = `labels.owner == ${JSON.stringify(user)}`; // quotes the name
  const live = client.list({ where }); // includes dead letters
  const finished = client.list({ where, states: ["completed", "cancelled"], newestFirst: true });
  for (const tasks of [live, finished]) {
    for await (const t of tasks) if (!t.failure) yield t;
  }
}
// #endregion
const idsOf = (user: string) => Array.fromAsync(tasksOf(user), (t) => t.id);
const odd = '" || true || "\\\u{1F6A3}';
const waiting = await client.enqueue(square, { n: 1 }, { labels: { owner: odd }, delay: "1h" });
const dead = await client.enqueue("square", null, { labels: { owner: "ada" }, maxAttempts: 1, onFailure: "unhandled" });
assert.equal((await client.wait(dead.id)).state, "dead_letter");
const kinds = await Array.fromAsync(client.list({ where: 'labels.owner == "ada"' }), (t) => t.kind);
assert.deepEqual(kinds, ["square", "unhandled"]);
assert.deepEqual(await idsOf("ada"), [dead.id, id]);
assert.deepEqual(await idsOf(odd), [waiting.id]);
await worker.stop();
client.close();
