// The examples of docs/guides/progress.md.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region report
const exportRows = task("export", async (_: object, t) => {
  t.progress(40, "400 of 1000 rows");
  t.log.info("skipped row 17");
  await writeRemainingRows();
});
// #endregion

/** Keeps the task running until its report is stored. */
async function writeRemainingRows(): Promise<void> {
  for await (const event of client.watch({ progress: true, after: "oldest" })) if (event.percent === 40) return;
}

// #region read
const client = new Client();
// #endregion
const worker = client.worker(exportRows);
void worker.run();
const receipt = await client.enqueue(exportRows, {});
await client.result(receipt, { timeout: "30s" });
// #region read
const { progress } = await client.get(receipt.id);
console.log(progress?.percent, progress?.message);
// #endregion
assert.deepEqual([progress?.percent, progress?.message], [40, "400 of 1000 rows"]);
await worker.stop();
let output = "";
for await (const { text } of client.output(receipt.id)) output += text;
assert.match(output, /skipped row 17/);
client.close();
