import { type Encoding, type EnqueueMiddleware, encodeTask } from "./enqueue/encode.js";
import { RowlockError } from "./errors.js";
import { emptyKeyring } from "./keyring.js";
import type { NewTask } from "./task.js";
import { checkUnused, optionCheck, PER_TASK } from "./unknown-options.js";
import { validateNewTask } from "./validation.js";
import { type ValuePolicy, valuePolicy } from "./values/policy.js";

/** A database transaction. The clients of `pg`, PGlite and TypeORM have this method; for other libraries, see `Outbox.statement`. */
export interface Transaction {
  query(text: string, values: string[]): Promise<unknown>;
}

/** The argument of Drizzle's `db.transaction` callback. */
export interface DrizzleTransaction {
  execute(text: string): PromiseLike<unknown>;
}

/** The argument of Prisma 7's `$transaction` callback. */
export interface PrismaTransaction {
  $executeRawUnsafe(text: string, ...values: string[]): PromiseLike<unknown>;
}

/** The argument of Prisma 8's `db.transaction` callback. */
interface Prisma8Transaction {
  raw: { sql(strings: readonly string[], ...values: unknown[]): { affectedCount(): { build(): unknown } } };
  execute(plan: unknown): PromiseLike<unknown>;
}

// With a second `execute` in the union, TypeScript could not infer the parameter of `{ execute: (text) => … }`.
type AnyTransaction = Transaction | DrizzleTransaction | PrismaTransaction | Pick<Prisma8Transaction, "raw">;

export interface OutboxConfig {
  /** The table, optionally with its schema, as in `shop.outbox`. Default: `rowlock_outbox`. */
  table?: string | undefined;
  /** As in `ClientConfig`. */
  middleware?: readonly EnqueueMiddleware[] | undefined;
  /** As in `ClientConfig`. */
  strictValues?: boolean | undefined;
}

const checkOptions = optionCheck<OutboxConfig>(
  "an outbox",
  { table: true, middleware: true, strictValues: true },
  { codec: "pass the payload keys to the relay" },
);

/** Enqueues tasks in a PostgreSQL transaction. It inserts them into a table, from which `rowlock outbox` moves them to their queues. */
export class Outbox {
  readonly #table: string;
  readonly #policy: ValuePolicy;

  constructor(private readonly config: OutboxConfig = {}) {
    checkOptions(config);
    this.#policy = valuePolicy(config.strictValues, console, emptyKeyring());
    const parts = (config.table ?? "rowlock_outbox").split(".");
    if (parts.includes("")) throw new RowlockError("invalid", `${JSON.stringify(config.table)} is not a table name`);
    this.#table = parts.map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
  }

  /** The statement that creates the table if it does not exist. */
  get schema(): string {
    return `CREATE TABLE IF NOT EXISTS ${this.#table} (
  id       uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  position bigserial UNIQUE,
  task     jsonb NOT NULL,
  sent_at  timestamptz,
  error    text,
  retry_at timestamptz,
  tries    integer NOT NULL DEFAULT 0
);`;
  }

  /**
   * Inserts tasks with one statement. They are enqueued shortly after the transaction commits; delays and TTLs start then. If the servers
   * would refuse a task as invalid, it throws and inserts nothing.
   */
  enqueue(tx: AnyTransaction, tasks: NewTask | readonly NewTask[]): Promise<void>;
  async enqueue(tx: AnyTransaction, tasks: NewTask | readonly NewTask[], unused?: unknown): Promise<void> {
    checkUnused(unused, "outbox.enqueue(tx, tasks, options)", PER_TASK);
    const { text, values } = await this.statement(tasks);
    const methods = tx as
      | Partial<Transaction & DrizzleTransaction & PrismaTransaction & Prisma8Transaction>
      | undefined;
    // Prisma 8 comes first, because it also has a method `query`, which does not take text.
    if (typeof methods?.raw?.sql === "function" && typeof methods.execute === "function") {
      const insert = methods.raw.sql(this.#aroundList, ...values);
      await methods.execute(insert.affectedCount().build());
    } else if (typeof methods?.query === "function") {
      await methods.query(text, values);
    } else if (typeof methods?.$executeRawUnsafe === "function") {
      await methods.$executeRawUnsafe(text, ...values);
    } else if (typeof methods?.execute === "function") {
      // Drizzle takes parameters only in its own objects, which the SDK cannot create. No character of base64 can end the literal.
      const literal = `convert_from(decode('${Buffer.from(values[0]).toString("base64")}', 'base64'), 'UTF8')`;
      await methods.execute(this.#aroundList.join(literal));
    } else {
      throw new TypeError(
        "outbox.enqueue takes a transaction of pg, Drizzle or Prisma: otherwise use outbox.statement",
      );
    }
  }

  /** Returns the statement that inserts tasks, and its only parameter. */
  statement(tasks: NewTask | readonly NewTask[]): Promise<{ text: string; values: [string] }>;
  async statement(tasks: NewTask | readonly NewTask[], unused?: unknown): Promise<{ text: string; values: [string] }> {
    checkUnused(unused, "outbox.statement(tasks, options)", PER_TASK);
    const encoding: Encoding = {
      ...this.#policy,
      codec: emptyKeyring(),
      middleware: this.config.middleware ?? [],
      hasLevel: () => true, // the relay leaves out what its cluster does not take
    };
    const encoded = await Promise.all([tasks].flat().map((t) => encodeTask(encoding, t)));
    for (const task of encoded) validateNewTask(task);
    // In base64, because jsonb reorders keys, rewrites numbers and rejects \u0000.
    const rows = encoded.map(({ payload, ...task }) => ({ ...task, payload_base64: payload }));
    return { text: this.#aroundList.join("$1"), values: [JSON.stringify(rows)] };
  }

  /** The insert statement before and after its list of tasks, which is JSON text. */
  get #aroundList(): [string, string] {
    return [`INSERT INTO ${this.#table} (task) SELECT jsonb_array_elements(`, "::text::jsonb)"];
  }
}
