// Sends a corpus of values through the last release and through this one, and compares what handlers receive.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { inspect, isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";
import * as current from "@rowlock/sdk";
import * as currentTesting from "@rowlock/sdk/testing";
import { buildSync } from "esbuild";
import { z } from "zod";
import { checkout, dependencies } from "./release.ts";

type Sdk = Pick<typeof current, "task"> & Pick<typeof currentTesting, "TestClient">;

class Row {
  id = 7;
}
class Order {
  at = new Date(5);
  lines = [{ sku: 1n, data: Buffer.from("a") }];
  total(): void {}
}
class Empty {
  run(): void {}
}
class Money {
  readonly #cents = 100;
  toJSON(key: string): unknown {
    return { key: key.trim(), cents: this.#cents };
  }
}
class Secret {
  readonly #value = 1;
  reveal(): number {
    return this.#value;
  }
}
const user = {
  id: 1,
  password: "a",
  toJSON() {
    return { ...this, password: undefined };
  },
};
class Tags extends Array {}
class Index extends Map<string, number> {
  toJSON(): unknown {
    return [...this];
  }
}

const MANY_DATES = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`key${i}`, new Date(i)]));
/** As payloads, these are refused. */
const TYPED_ARRAYS: unknown[] = [new Int16Array([1]), new Float64Array()];
const VALUES: unknown[] = [
  ...[
    undefined,
    null,
    true,
    0,
    1.5,
    "",
    "a",
    "\ud800",
    42n,
    2n ** 70n,
    [],
    {},
    [undefined],
    Array(2),
    { a: undefined },
  ],
  ...[new Date(5), Buffer.from("a"), new Uint8Array([255]), Tags.of(1), ...TYPED_ARRAYS],
  ...[
    new Row(),
    new Order(),
    new Empty(),
    new Money(),
    new Index([["a", 1]]),
    new URL("file:///a"),
    Object.create(null),
  ],
  ...[{ toJSON: () => new Row() }, { toJSON: () => undefined }, { toJSON: 1 }, { id: 1, save() {} }, () => {}],
  ...[user, Object("a"), Object(1), Object(false), runInNewContext("({ at: [new Date(5)] })")],
  MANY_DATES,
  JSON.parse(`${"[".repeat(1010)}${"]".repeat(1010)}`),
];
const LOSSY: unknown[] = [
  ...[new Map([[1, 2]]), new Set([1]), NaN, Infinity, new Date(NaN), { toJSON: () => new Map([[1, 2]]) }],
  ...[new Error("a"), /a/, Promise.resolve(), new ArrayBuffer(1), new Secret()],
  ...[new URLSearchParams("a=1"), Symbol("a")],
];
const PLACES: Record<string, (value: unknown) => unknown> = {
  whole: (value) => value,
  field: (value) => ({ value }),
  item: (value) => [1, value],
};
const labels = Object.fromEntries(Array.from({ length: 32 }, (_, i) => [`l${i}`, "a"]));
const USES = {
  payload: {},
  "payload with a schema": { schema: z.any() },
  "debounced payload": { options: { debounce: { key: "k", delay: 1 } } },
  "payload with 32 labels": { options: { labels } },
  result: {},
} satisfies Record<string, { schema?: unknown; options?: current.TaskOptions }>;

function load(sources: string): Sdk {
  checkout(sources);
  const [entry, outfile] = [join(sources, "all.ts"), join(sources, "all.cjs")];
  writeFileSync(entry, 'export { task } from "./index.ts"; export { TestClient } from "./testing/index.ts";');
  buildSync({
    entryPoints: [entry],
    outfile,
    bundle: true,
    platform: "node",
    ...dependencies,
    logLevel: "error",
  });
  return createRequire(import.meta.url)(outfile);
}

const CURRENT: Sdk = { ...current, ...currentTesting };

/** Returns what arrives, or undefined if the producer or the worker refuses the value. */
async function deliver(
  use: keyof typeof USES,
  value: unknown,
  producer: Sdk,
  worker = producer,
): Promise<object | undefined> {
  const { schema, options }: { schema?: z.ZodAny; options?: current.TaskOptions } = USES[use];
  const config = schema ? { payload: schema } : {};
  let received: object | undefined;
  const type = worker.task("t", config, (payload: unknown) => {
    received = { value: payload };
    return use === "result" ? value : undefined;
  });
  try {
    const [from, to] = [new producer.TestClient({ logger: null }), new worker.TestClient({ logger: null })];
    const { id } = await from.enqueue(producer.task<unknown>("t", config), use === "result" ? null : value, options);
    const { payload, labels = {} } = (
      await from.call<{ task: { payload: string; labels?: object } }>("GET", `/tasks/${id}`)
    ).task;
    if (Object.keys(labels).length > 32) return undefined; // as a real server does
    await to.call("POST", "/tasks", { tasks: [{ kind: "t", queue: "default", payload, labels }] });
    const [ran] = await to.run(type);
    if (ran?.state !== "completed") return undefined;
    return use === "result" ? { value: ran.resultDropped ? undefined : ran.result } : received;
  } catch (e) {
    if ((e as { code?: string }).code !== "invalid") throw e;
    return undefined;
  }
}

describe("a call that ran on the last release", () => {
  const directory = mkdtempSync(join(tmpdir(), "rowlock-released-"));
  let released: Sdk;
  before(() => {
    released = load(directory);
  });
  after(() => rmSync(directory, { recursive: true }));

  for (const use of Object.keys(USES) as (keyof typeof USES)[]) {
    it(`delivers the same ${use}`, async () => {
      const problems: string[] = [];
      let delivered = 0;
      for (const [place, wrap] of Object.entries(PLACES)) {
        for (const value of [...VALUES, ...LOSSY]) {
          const old = await deliver(use, wrap(value), released);
          for (const producer of [released, CURRENT]) {
            const isRefused = producer === CURRENT && use !== "result" && TYPED_ARRAYS.includes(value);
            const want = isRefused ? undefined : old;
            const got = await deliver(use, wrap(value), producer, CURRENT);
            if (!isDeepStrictEqual(got, want))
              problems.push(`${inspect(value)} as ${place}: got ${inspect(got)}, want ${inspect(want)}`.slice(0, 200));
          }
          if (old) delivered++;
        }
      }
      assert.deepEqual(problems, []);
      assert.ok(delivered > 100);
    });
  }
});
