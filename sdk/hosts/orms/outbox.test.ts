// The outbox in the transactions of Drizzle, Prisma and Knex, on a real PostgreSQL server. Compiling this file checks that their types fit.
import assert from "node:assert/strict";
import { afterEach, beforeEach, it } from "node:test";
import { PrismaPg } from "@prisma/adapter-pg";
import { defineContract, postgres15, postgresDriver } from "@prisma/orm-postgres/contract-builder";
import postgres from "@prisma/orm-postgres/runtime";
import { Outbox, task } from "@rowlock/sdk";
import { useServer } from "@rowlock/sdk/testing";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable } from "drizzle-orm/pg-core";
import knex from "knex";
import pg from "pg";
import { PrismaClient } from "./generated/client.ts";
import { startPostgres } from "./postgres.ts";

const server = useServer({ beforeEach, afterEach });
const outbox = new Outbox();
const note = "it's $1 ? \\ \0 é";

/** Inserts an order and calls `then` in the same transaction. */
type Place = (id: number, then: (tx: Parameters<Outbox["enqueue"]>[0]) => Promise<void>) => Promise<unknown>;

const libraries: Record<string, (pool: pg.Pool) => Place> = {
  Drizzle(pool) {
    const orders = pgTable("orders", { id: integer() });
    const db = drizzle(pool, { schema: { orders } });
    return (id, then) =>
      db.transaction(async (tx) => {
        await tx.insert(orders).values({ id });
        await then(tx);
      });
  },
  "Prisma 7"(pool) {
    const prisma = new PrismaClient({ adapter: new PrismaPg(pool) });
    return (id, then) =>
      prisma.$transaction(
        async (tx) => {
          await tx.order.create({ data: { id } });
          await then(tx);
        },
        { maxWait: 60_000, timeout: 60_000 },
      );
  },
  "Prisma 8"(pool) {
    const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] });
    const db = postgres({ contract, pg: pool, verifyContractSignature: false });
    return (id, then) =>
      db.transaction(async (tx) => {
        await tx.execute(tx.raw.sql`INSERT INTO orders (id) VALUES (${id})`.affectedCount().build());
        await then(tx);
      });
  },
};

for (const [name, connect] of Object.entries(libraries)) {
  it(`commits and rolls back a task with a transaction of ${name}`, async (t) => {
    const host = startPostgres(t);
    const pool = new pg.Pool({ host, user: "app", database: "postgres" }).on("error", () => {});
    await pool.query(`CREATE TABLE orders (id integer PRIMARY KEY); ${outbox.schema}`);
    const received: unknown[] = [];
    const receipt = task("receipt", (payload: unknown) => void received.push(payload));
    const place = connect(pool);

    await place(1, (tx) => outbox.enqueue(tx, receipt.of({ order: 1, note }, { ordered: "it's $1 ? é" })));
    const rolledBack = place(2, async (tx) => {
      await outbox.enqueue(tx, receipt.of({ order: 2 }));
      throw new Error("out of stock");
    });
    await assert.rejects(rolledBack, /out of stock/);
    const invalid = place(3, (tx) => outbox.enqueue(tx, receipt.of({ order: 3 }, { priority: 10 })));
    await assert.rejects(invalid, /priority/);

    assert.deepEqual((await pool.query("SELECT id FROM orders")).rows, [{ id: 1 }]);
    const delivered = await server.deliverOutbox(`postgresql://app@/postgres?schema=public&host=${host}`);
    assert.deepEqual(delivered, { enqueued: 1, rejected: 0 });
    await server.client.work(receipt, { untilEmpty: true, stopOn: [] });
    assert.deepEqual(received, [{ order: 1, note }]);
    await pool.end();
  });
}

it("delivers from the URL's schema, and fails if that schema has no table", async (t) => {
  const host = startPostgres(t);
  const pool = new pg.Pool({ host, user: "app", database: "postgres" });
  const inShop = new Outbox({ table: "shop.rowlock_outbox" });
  await pool.query(`CREATE SCHEMA shop; ${inShop.schema} ${outbox.schema}`);
  const receipt = task<number>("receipt");
  await outbox.enqueue(pool, receipt.of(1));
  await inShop.enqueue(pool, [receipt.of(2), receipt.of(3)]);
  await pool.end();
  const deliver = (schema: string) => server.deliverOutbox(`postgresql://app@/postgres?schema=${schema}&host=${host}`);
  await assert.rejects(deliver("other"), /has no table other\.rowlock_outbox/);
  assert.deepEqual(await deliver("shop"), { enqueued: 2, rejected: 0 });
  assert.deepEqual(await deliver("public"), { enqueued: 1, rejected: 0 });
});

it("commits and rolls back a task with a transaction of Knex", async (t) => {
  const host = startPostgres(t);
  const db = knex({ client: "pg", connection: { host, user: "app", database: "postgres" } });
  await db.raw(`CREATE TABLE orders (id integer PRIMARY KEY); ${outbox.schema}`);
  const received: unknown[] = [];
  const sendReceipt = task("receipt", (payload: unknown) => void received.push(payload));
  const place = async () => {
    // #region knex
    await db.transaction(async (tx) => {
      const { text, values } = await new Outbox().statement(sendReceipt.of({ order: 4711 }));
      await tx.raw(text.replace("$1", "?"), values);
      await tx("orders").insert({ id: 4711 });
    });
    // #endregion
  };

  await place();
  await assert.rejects(place(), /duplicate key/);
  await db.destroy();
  const delivered = await server.deliverOutbox(`postgresql://app@/postgres?host=${host}`);
  assert.deepEqual(delivered, { enqueued: 1, rejected: 0 });
  await server.client.work(sendReceipt, { untilEmpty: true, stopOn: [] });
  assert.deepEqual(received, [{ order: 4711 }]);
});
