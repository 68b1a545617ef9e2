// The guide's declarations of the outbox table, under drizzle-kit and Prisma's schema engine, on a real PostgreSQL server.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { it } from "node:test";
import { PrismaPg } from "@prisma/adapter-pg";
import { bindMigrationAwareSqlAdapterFactory } from "@prisma/driver-adapter-utils";
import * as wasm from "@prisma/schema-engine-wasm/schema_engine_bg";
import { Outbox, task } from "@rowlock/sdk";
import pg from "pg";
import { startPostgres } from "./postgres.ts";

const outbox = new Outbox();
const prismaSchema = readFileSync("schema.prisma", "utf8");

// The command `prisma db push` downloads a native engine. This is the same engine, compiled to WebAssembly.
const code = readFileSync("node_modules/@prisma/schema-engine-wasm/schema_engine_bg.wasm");
const { instance } = await WebAssembly.instantiate(code, { "./schema_engine_bg.js": wasm as never });
(wasm as unknown as { __wbg_set_wasm(exports: unknown): void }).__wbg_set_wasm(instance.exports);
(instance.exports.__wbindgen_start as () => void)();

/** Makes a database match the declared schema, and reports whether that changed it. */
type Push = (url: string) => Promise<boolean>;

/** Returns a pool that presents the catalog's types "char" and name[] as text and text[], because Prisma's adapter lacks them. */
function catalogPool(url: string): pg.Pool {
  const asText: Record<number, number> = { 18: 25, 1003: 1009 };
  return new pg.Pool({ connectionString: url }).on("connect", (client) => {
    (client as pg.Client).connection.prependListener("rowDescription", ({ fields }: { fields: pg.FieldDef[] }) => {
      for (const field of fields) field.dataTypeID = asText[field.dataTypeID] ?? field.dataTypeID;
    });
  });
}

const tools: Record<string, Push> = {
  async "drizzle-kit"(url) {
    const flags = ["push", "--dialect", "postgresql", "--schema", "schema.ts", "--url", url];
    const output = execFileSync("node_modules/.bin/drizzle-kit", flags, { encoding: "utf8" });
    assert.match(output, /No changes detected|Changes applied/);
    return output.includes("Changes applied");
  },
  async Prisma(url) {
    const content = prismaSchema.replace(/model Order \{.*?\}/s, "");
    const pool = catalogPool(url);
    const adapter = bindMigrationAwareSqlAdapterFactory(new PrismaPg(pool));
    const engine = await wasm.SchemaEngine.new({ datamodels: [["schema.prisma", content]] }, () => {}, adapter);
    const schema = { files: [{ path: "schema.prisma", content }] };
    const result = await engine.schemaPush({
      force: false,
      schema,
      filters: { externalTables: [], externalEnums: [] },
    });
    await pool.end();
    assert.deepEqual([...result.warnings, ...result.unexecutable], []);
    return result.executedSteps > 0;
  },
};

const DESCRIBE = `SELECT concat_ws(' ', column_name, data_type, is_nullable, column_default) FROM information_schema.columns
  WHERE table_name = 'rowlock_outbox' UNION SELECT indexdef FROM pg_indexes WHERE tablename = 'rowlock_outbox' ORDER BY 1`;

for (const [name, push] of Object.entries(tools)) {
  it(`${name} adopts the outbox table with its rows, and creates the same table`, async (t) => {
    const url = `postgresql://app@localhost/postgres?host=${startPostgres(t)}`;
    const pool = new pg.Pool({ connectionString: url }).on("error", () => {});
    await pool.query(outbox.schema);
    await outbox.enqueue(pool, task("receipt").of(undefined));
    const want = (await pool.query(DESCRIBE)).rows;

    assert.equal(await push(url), false);
    assert.equal((await pool.query("DELETE FROM rowlock_outbox")).rowCount, 1);
    await pool.query("DROP TABLE rowlock_outbox");
    assert.equal(await push(url), true);
    assert.deepEqual((await pool.query(DESCRIBE)).rows, want);
    await pool.end();
  });
}

it("the guide shows the tested Prisma model", () => {
  const guide = readFileSync(process.env.ORM_GUIDE ?? "", "utf8");
  assert.equal(
    /```prisma\n(.*?)```/s.exec(guide)?.[1],
    prismaSchema.slice(prismaSchema.indexOf("model RowlockOutbox")),
  );
});
