// An export that continues where it stopped, after a deploy or a crash.
import { setTimeout as pause } from "node:timers/promises";
import { Client, steps, task } from "@rowlock/sdk";

const table = Array.from({ length: 200 }, (_, i) => ({ id: i + 1 }));
const read = (after: number) => table.filter((row) => row.id > after).slice(0, 10);
async function write(rows: typeof table): Promise<void> {
  console.error(`write after ${(rows[0]?.id ?? 0) - 1}`);
  await pause(20);
}

const exportTable = task("export", { queue: "exports" }, async () => {
  const cursor = await steps.checkpoint("cursor", { after: 0, rows: 0 });
  for (let rows = read(cursor.value.after); rows.length > 0; rows = read(cursor.value.after)) {
    await write(rows); // after a crash, only this page can be written again
    await cursor.save({ after: rows.at(-1)?.id ?? 0, rows: cursor.value.rows + rows.length });
  }
  return cursor.value.rows;
});

const rowlock = new Client();
// With a request ID, a restart of this program finds the same task.
const receipt = await rowlock.enqueue(exportTable, undefined, { requestId: "export-orders" });
const working = rowlock.work(exportTable);
console.log(`exported ${await rowlock.result(receipt)} rows`);
rowlock.close();
await working;
// Output:
// exported 200 rows
