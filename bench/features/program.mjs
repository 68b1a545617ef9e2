// The TypeScript SDK's program of the features benchmark; see sdkProgram in bench/run/features_program.go.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { Client, Outbox, steps, task } from "../../sdk/typescript/dist/esm/index.js";

const client = new Client();

const numbers = (/** @type {number} */ size) => Array.from({ length: size }, (_, i) => i + 1);
const sum = (/** @type {readonly number[]} */ values) => values.reduce((total, n) => total + n, 0);

const add = task("add", (/** @type {number} */ n, t) => n + sum(t.parents.map((parent) => Number(parent.result))));
const runSteps = task("run_steps", async (/** @type {number} */ size) => {
  let total = 0;
  for (const n of numbers(size)) total += await steps.run(`${n}`, () => n);
  return total;
});
const spawnChildren = task("spawn_children", async (/** @type {number} */ size) =>
  sum(await steps.all(numbers(size).map((n) => steps.spawn(`${n}`, add, n)))),
);
const echo = task("echo", (/** @type {{ id: number, name: string, price: number }[]} */ items) => items);

/** @type {Record<string, (size: number, queue: string) => Promise<number>>} */
const routines = {
  async workflows(size) {
    const chain = numbers(size).map((n) => [`t${n}`, add.of(n, { after: n > 1 ? [`t${n - 1}`] : [] })]);
    const { taskIds } = await client.workflows.enqueue("chain", Object.fromEntries(chain));
    return Number(await client.result(String(taskIds[`t${size}`])));
  },
  async batches(size) {
    const { id } = await client.batches.create();
    await client.enqueueMany(numbers(size).map((n) => add.of(n, { inBatch: id })));
    await client.batches.close(id);
    await client.batches.wait(id);
    let total = 0;
    for await (const { result } of client.list({ batchId: id, states: ["completed"] })) total += Number(result);
    return total;
  },
  steps: async (size) => client.result(await client.enqueue(runSteps, size)),
  children: async (size) => client.result(await client.enqueue(spawnChildren, size)),
  async waits(size) {
    const receipts = await client.enqueueMany(numbers(size).map((n) => add.of(n, { delay: "100ms" })));
    return sum(await Promise.all(receipts.map((receipt) => client.result(receipt))));
  },
  async lists(_, queue) {
    let total = 0;
    for await (const { payload } of client.list({ queue })) total += Number(payload);
    return total;
  },
  async loads(size, queue) {
    await client.enqueueMany(numbers(size).map((n) => add.of(n, { queue })));
    return 0;
  },
  async outbox(size) {
    const pg = createRequire(new URL("../../sdk/typescript/", import.meta.url))("pg");
    const db = new pg.Client(process.env.BENCH_DATABASE);
    const outbox = new Outbox();
    await db.connect();
    await db.query("BEGIN");
    for (const n of numbers(size)) await outbox.enqueue(db, add.of(n));
    await db.query("COMMIT");
    await db.end();
    return 0;
  },
  async large(size) {
    const items = numbers(size).map((id) => ({ id, name: "an item of an order", price: 9.5 }));
    const result = await client.result(await client.enqueue(echo, items));
    return sum(result.map(({ id }) => id));
  },
};

void client.worker([add, runSteps, spawnChildren, echo], { concurrency: 16 }).run();
for await (const line of createInterface({ input: process.stdin })) {
  const [routine = "", size, queue = ""] = line.split(" ");
  console.log(`sum ${await routines[routine]?.(Number(size), queue)}`);
}
