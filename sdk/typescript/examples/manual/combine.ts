// A bulk insert that many tasks share.
import assert from "node:assert/strict";
import { Client, combine, task } from "@rowlock/sdk";
import pg from "pg";

// #region insert
interface Click {
  id: number;
  page: string;
}

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
pool.on("error", console.error); // otherwise, a lost idle connection ends the process

const insert = combine({ size: 500 }, async (clicks: Click[]) => {
  await pool.query(
    "INSERT INTO clicks (id, page) SELECT * FROM unnest($1::bigint[], $2::text[]) ON CONFLICT (id) DO NOTHING",
    [clicks.map((c) => c.id), clicks.map((c) => c.page)],
  );
});

const click = task("click", { queue: "clicks", timeout: "5m" }, (c: Click) => insert(c));

const client = new Client();
const worker = client.worker(click, { concurrency: 1000 });
void worker.run();
// #endregion

await pool.query("CREATE TABLE clicks (id bigint PRIMARY KEY, page text NOT NULL)");
// Each click arrives twice.
const tasks = Array.from({ length: 200 }, (_, i) => click.of({ id: i >> 1, page: `/it's/${i >> 1}` }));
for (const receipt of await client.enqueueMany(tasks)) await client.wait(receipt);
await worker.stop();
// The rows of one statement have the same xmin.
const { rows } = await pool.query(
  "SELECT count(*)::int, count(DISTINCT xmin::text) < 50 AS few FROM clicks WHERE page = '/it''s/' || id",
);
assert.deepEqual(rows, [{ count: 100, few: true }]);
await pool.end();
