// The outbox, on a real PostgreSQL server and with the real relay.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, it } from "node:test";
import { type NewTask, Outbox, RowlockError, task } from "@rowlock/sdk";
import { useServer } from "@rowlock/sdk/testing";
import pg from "pg";
import { startPostgres } from "./postgres.ts";
import { binary } from "./server.ts";

process.env.ROWLOCK_BINARY = binary;
const server = useServer({ beforeEach, afterEach });

it("enqueues the tasks of committed transactions, with their values and options", { timeout: 120_000 }, async (t) => {
  const host = startPostgres(t);
  const db = new pg.Client({ host, user: "app", database: "postgres" }).on("error", () => {});
  await db.connect();
  const outbox = new Outbox({ table: "public.Shop Outbox" });
  await db.query(outbox.schema);

  const received: unknown[] = [];
  const receipt = task("receipt", { queue: "mail" }, (payload: unknown) => void received.push(payload));
  const payload = { order: 7n, at: new Date(5), total: 1e21, note: "a\0b" };
  const options = {
    priority: 9,
    timeout: "1m",
    ttl: "1h",
    labels: { a: "b" },
    unique: "k",
    uniqueMode: "return",
    backoff: { delays: ["1s"] },
    onFailure: { kind: "receipt_failed", queue: "ops" },
  } as const;
  await db.query("BEGIN");
  await outbox.enqueue(db, receipt.of("rolled back"));
  await db.query("ROLLBACK");
  await db.query("BEGIN");
  await outbox.enqueue(db, [
    receipt.of(payload, options),
    receipt.of(undefined, { runAt: new Date(), fairKey: "acme", ordered: "o" }),
  ]);
  await assert.rejects(outbox.enqueue(db, receipt.of(new Map())), /instance of Map/);
  await outbox.enqueue(
    { execute: (text) => db.query(text) },
    receipt.of("without parameters", { labels: { a: "'$1 é" } }),
  );
  await db.query("COMMIT");

  const dsn = `host=${host} user=app dbname=postgres`;
  assert.deepEqual(await server.deliverOutbox(dsn, { table: "public.Shop Outbox" }), { enqueued: 3, rejected: 0 });
  await assert.rejects(server.deliverOutbox(dsn), /has no table rowlock_outbox/);
  await db.end();
  const handlers: unknown[] = [];
  for await (const { onFailure } of server.client.list({ queue: "mail" })) if (onFailure) handlers.push(onFailure);
  assert.deepEqual(handlers, [options.onFailure]);
  await server.client.work(receipt, { concurrency: 1, untilEmpty: true, stopOn: [] });
  assert.deepEqual(new Set(received), new Set([payload, undefined, "without parameters"]));
});

it("enqueues the task of the guide's example", { timeout: 120_000 }, async (t) => {
  const host = startPostgres(t);
  const db = new pg.Client({ host, user: "app", database: "postgres" }).on("error", () => {});
  await db.connect();
  await db.query(`CREATE TABLE orders (id bigint); ${new Outbox().schema}`);

  // #region insert
  const sendReceipt = task<{ order: number }>("receipt", { queue: "mail" });

  await db.query("BEGIN"); // db is a node-postgres client
  await db.query("INSERT INTO orders (id) VALUES (4711)");
  await new Outbox().enqueue(db, sendReceipt.of({ order: 4711 }));
  await db.query("COMMIT");
  // #endregion

  await db.end();
  assert.deepEqual(await server.deliverOutbox(`host=${host} user=app dbname=postgres`), { enqueued: 1, rejected: 0 });
});

/** Returns the task of an element of sdk/conformance/new-tasks.json. */
// biome-ignore lint/suspicious/noExplicitAny: the table has invalid options on purpose
function exampleTask({ name, valid, kind = "", payload_bytes = 0, ...given }: any): NewTask {
  const { labels_count, require_count, parents_count, debounce_limit, on_failure, on_failure_queue, ...rest } = given;
  const numbers = (count: number) => Array.from({ length: count }, (_, i) => String(1_000_000 + i).padStart(13, "0"));
  const labels = (count: number) => Object.fromEntries(numbers(count).map((key) => [key, ""]));
  const converted = JSON.parse(JSON.stringify(rest), (key, value) => {
    if (key === "run_at") return new Date(value);
    const isDuration =
      /^(delay|timeout|ttl|give_up_after|unique_for|initial|maximum|\d+)$/.test(key) && typeof value === "number";
    return isDuration ? value * 1000 : value;
  });
  if (converted.unique_mode === "debounce") {
    converted.debounce = {
      key: converted.unique,
      delay: converted.delay,
      limit: debounce_limit && debounce_limit * 1000,
    };
    for (const field of ["unique", "unique_mode", "delay"]) delete converted[field];
  }
  if ((on_failure ?? on_failure_queue) !== undefined)
    converted.on_failure = { kind: on_failure ?? "", queue: on_failure_queue };
  if (labels_count) converted.labels = labels(labels_count);
  if (require_count) converted.require = labels(require_count);
  if (parents_count) converted.depends_on = numbers(parents_count);
  const camel = (key: string) => key.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  const options = Object.fromEntries(Object.entries(converted).map(([key, value]) => [camel(key), value]));
  return task<unknown>(kind).of(payload_bytes ? "x".repeat(payload_bytes - 2) : undefined, options);
}

it("refuses exactly the tasks that a server refuses as invalid", async () => {
  const table = readFileSync("../conformance/new-tasks.json", "utf8");
  const examples = JSON.parse(table.replace(/"(.)\*(\d+)"/g, (_, text, times) => `"${text.repeat(Number(times))}"`));
  // JavaScript can also pass values of the wrong type.
  for (const options of [{ priority: "5" }, { unique: "case", unique_mode: "RETURN" }, { fair_key: null }])
    examples.push({ name: JSON.stringify(options), valid: true, ...options });
  for (const options of [{ unique: 7 }, { fair_key: 0 }, { priority: 1.5 }, { priority: false }, { labels: { a: 1 } }])
    examples.push({ name: JSON.stringify(options), valid: false, ...options });
  const isValid = (call: Promise<unknown>) =>
    call.then(
      () => true,
      (e) => (e instanceof RowlockError ? e.code !== "invalid" : Promise.reject(e)),
    );
  const wrong: unknown[] = [];
  for (const example of examples) {
    const direct = await isValid(server.client.enqueue(exampleTask(example)));
    const inOutbox = await isValid(new Outbox().statement(exampleTask(example)));
    if (direct !== example.valid || inOutbox !== example.valid) wrong.push({ name: example.name, direct, inOutbox });
  }
  assert.deepEqual(wrong, []);
});
