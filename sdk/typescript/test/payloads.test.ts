// Values arrive as they were when they were enqueued, or they are logged or refused.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { runInNewContext } from "node:vm";
import { keyringOf, type NewTask, Outbox, RowlockError, steps, task } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import * as fc from "fast-check";
import * as v from "valibot";
import { z } from "zod";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile({ config: { strictValues: true } });

const text = fc.oneof(
  fc.string({ unit: "binary", maxLength: 6 }),
  fc.string({ unit: fc.constantFrom("\ud83d", "\ude00", "\0", '"', "\\", "1") }),
  fc.bigInt().map(String),
  fc.date({ noInvalidDate: true }).map((d) => d.toISOString()),
);
const bytes = fc.oneof(
  fc.uint8Array(),
  fc.json().map((json) => new TextEncoder().encode(json)),
);
const key = fc.oneof(
  fc.string({ unit: "binary", maxLength: 2 }),
  fc.constantFrom("__proto__", "toJSON", "constructor", "0", "at"),
);
const number = fc.oneof(
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  fc.integer(),
  fc.bigInt({ min: 2n ** 53n, max: 2n ** 72n }).map(Number),
);

function nested(leaf: fc.Arbitrary<unknown>): fc.Arbitrary<unknown> {
  return fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      leaf,
      fc.array(tie("value"), { maxLength: 4 }),
      fc.array(fc.tuple(key, tie("value")), { maxLength: 3 }).map(Object.fromEntries),
    ),
  })).value;
}

const jsonLeaf = fc.oneof(fc.constantFrom(null, true, false), text, number, fc.bigInt({ min: 2n ** 53n }));
const value = nested(
  fc.oneof(
    jsonLeaf,
    fc.bigInt(),
    fc.integer().map(BigInt),
    fc.date({ noInvalidDate: true }),
    bytes,
    bytes.map(Buffer.from),
  ),
);
const examples = [
  0.1 + 0.2,
  -0,
  1e20,
  2 ** 53,
  42n,
  [new Uint8Array([1]), { 0: 1n }],
  new Uint8Array(),
  new Uint8Array([52, 50]),
  [new Date(0), new Date(0).toISOString()],
];
const invalid = (pattern: RegExp) => (e: unknown) => RowlockError.is(e, "invalid") && pattern.test(e.message);

async function delivered(payload: unknown, client = new TestClient({ strictValues: true })): Promise<unknown> {
  let received: unknown;
  const receive = task("receive", (p: unknown) => {
    received = p;
  });
  await client.enqueue(receive, payload);
  await client.run(receive);
  return received;
}

describe("a payload", () => {
  it("from Python passes a strict schema without its $types", async () => {
    const client = new TestClient();
    const seen: unknown[] = [];
    const total = task("total", { payload: z.strictObject({ price: z.string() }) }, (p) => void seen.push(p));
    await client.enqueue(task<unknown>("total"), { price: "9.99", $types: { price: [{ type: "decimal" }] } });
    await client.run(total);
    assert.deepEqual(seen, [{ price: "9.99" }]);
    assert.deepEqual(await delivered({ $types: ["own"] }), { $types: ["own"] });
  });

  it("arrives unchanged", async () => {
    const arrives = fc.property(value, async (payload) => assert.deepEqual(await delivered(payload), payload));
    await fc.assert(arrives, { seed: 1, numRuns: 1000, examples: examples.map((e) => [e]) });
  });

  it("may have thousands of dates, fields of a data class, and objects of another realm", async () => {
    const rows = Array.from({ length: 3000 }, (_, i) => ({ id: BigInt(i), deletedAt: i % 2 ? new Date(i) : null }));
    assert.deepEqual(await delivered(rows), rows);
    class Order {
      id = 7;
      note = undefined;
    }
    assert.deepEqual(await delivered(new Order()), { id: 7 });
    assert.deepEqual(await delivered(runInNewContext("({ at: [new Date(5)] })")), { at: [new Date(5)] });
  });

  it("is refused in strict mode if it would change", async () => {
    class Money {
      add(): void {}
    }
    const lossy = [
      NaN,
      Infinity,
      new Map(),
      new Set(),
      /x/,
      new Error(),
      new URL("file:///"),
      new Money(),
      new Date(NaN),
      new Int16Array(1),
    ];
    for (const bad of [
      ...lossy,
      new ArrayBuffer(1),
      Promise.resolve(),
      Symbol(),
      () => {},
      undefined,
      { toJSON: () => 1 },
    ]) {
      await assert.rejects(
        delivered({ list: [1, bad] }),
        invalid(/^list\.1.* in the payload of kind "receive" is /),
        String(bad?.toString()),
      );
    }
  });

  it("is refused if it would arrive without its data, but not as the value of a step", async () => {
    class Money {
      id = 7;
      #cents = 999;
      get cents(): number {
        return this.#cents;
      }
    }
    class Euros extends Money {}
    const client = new TestClient({ logger: null });
    for (const value of [new Money(), new Euros(), Float32Array.of(1)]) {
      const refusal = invalid(/^list\.0 in the payload.* is an instance of /);
      await assert.rejects(client.enqueue("x", { list: [value] }), refusal);
      const stepper = task("stepper", async (_: unknown) => void (await steps.run("charge", () => value)));
      await assert.rejects(runTask(stepper, { list: [value] }), refusal);
      assert.equal((await runTask(stepper, null)).outcome, "completed");
    }
  });

  it("may have private fields that only methods use", async () => {
    class Cached {
      id = 7;
      #cache = new Map<string, number>();
      look(key: string): number | undefined {
        return this.#cache.get(key);
      }
      get label(): string {
        return `#${this.id}`;
      }
    }
    assert.deepEqual(await delivered(new Cached(), new TestClient({ logger: null })), { id: 7 });
  });

  it("is refused if its type hints do not fit", async () => {
    const dates = Object.fromEntries(Array.from({ length: 500 }, (_, i) => [`key${i}`, new Date()]));
    const labels = Object.fromEntries(Array.from({ length: 32 }, (_, i) => [`key${i}`, ""]));
    const refusal = invalid(/too many different keys/);
    await assert.rejects(new TestClient().enqueue("x", dates), refusal);
    await assert.rejects(new TestClient().enqueue("x", new Date(), { labels }), refusal);
    await assert.rejects(
      runTask(
        task("x", (_: unknown) => {}),
        dates,
      ),
      refusal,
    );
  });

  it("is logged once for each kind if it changes form, and keeps the types of its other fields", async () => {
    const warnings: string[] = [];
    const client = new TestClient({ logger: { info() {}, warn: (m) => warnings.push(m) } });
    const payload = { at: new Date(5), url: new URL("file:///a"), list: [undefined] };
    for (const _ of [1, 2]) {
      assert.deepEqual(await delivered(payload, client), { at: new Date(5), url: "file:///a", list: [null] });
      await client.enqueue("other", [undefined]);
    }
    assert.equal(warnings.length, 2);
    assert.match(warnings[0] ?? "", /url in the payload of kind "receive" is an instance of URL/);
  });

  it("may change form in a step, a signal and the outbox", async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    const client = new TestClient({ logger: console });
    const url = new URL("file:///a");
    const type = task("t", async () => [
      await steps.run("a", () => url),
      await steps.run("b", () => url),
      await steps.wait("go"),
    ]);
    const receipt = await client.enqueue(type);
    await client.signal(receipt, "go", url);
    assert.deepEqual((await client.run(type))[0]?.result, Array(3).fill(url.href));
    await new Outbox().statement(task<URL>("t").of(url));
    assert.deepEqual(
      warn.mock.calls.map(
        (call) => /(signal|step|payload of kind) "\w+" is an instance of URL/.exec(call.arguments[0])?.[1],
      ),
      ["signal", "step", "payload of kind"],
    );
  });

  it("is copied at the call, with its options", async () => {
    const client = new TestClient();
    const type = task("t", { payload: z.object({ n: z.number() }) });
    const [payload, labels, raw] = [{ n: 1 }, { n: "1" }, new Uint8Array([0xff])];
    const one = () => type.of(payload, { labels });
    const requests = [
      client.enqueue(one()),
      client.enqueueMany([one(), one()]),
      client.workflows.enqueue("w", { a: one(), b: one() }),
      client.batches.create({ onSuccess: one(), onComplete: one() }).then((b) => client.batches.close(b.id)),
      client.enqueue("raw", raw),
    ];
    [payload.n, labels.n, raw[0]] = [2, "2", 0xfe];
    await Promise.all(requests);
    const got = (await client.enqueued(type)).map((t) => [t.payload, t.labels]);
    assert.deepEqual(got, Array(7).fill([{ n: 1 }, { n: "1" }]));
    assert.deepEqual((await client.enqueued("raw"))[0]?.payload, new Uint8Array([0xff]));
  });

  it("is validated as the worker will see it", async () => {
    class Order {}
    const type = task("t", { payload: z.instanceof(Order) });
    await assert.rejects(new TestClient().enqueue(type, new Order()), invalid(/schema/));
  });
});

it("a value arrives equal, or is refused at the call", async () => {
  const lossy = fc.constantFrom<unknown>(
    NaN,
    Infinity,
    new Map([[1, 2]]),
    new Set([1]),
    /x/,
    new Error(),
    new Date(NaN),
  );
  const anything = nested(fc.oneof({ arbitrary: value, weight: 5 }, { arbitrary: lossy, weight: 1 }));
  const counts = { arrived: 0, refused: 0 };
  const property = fc.property(anything, fc.boolean(), async (sent, isDebounced) => {
    const seen: unknown[] = [];
    const note = task("note", (payload: unknown) => void seen.push(payload));
    const record = task("record", async () => {
      seen.push(await steps.run("step", () => sent), (await steps.checkpoint("checkpoint", sent)).value);
      await (await steps.spawn("child", note, sent)).result(); // the handler replays from here
    });
    const { outcome } = await runTask(record, undefined, { children: [note] });

    const double = new TestClient();
    const options = isDebounced ? ({ debounce: { key: "k", delay: "1s" } } as const) : {};
    if (isDebounced) await double.enqueue(note, { at: [new Date(0)], 0: 1n }, options);
    try {
      await double.enqueue(note, sent, options);
    } catch (e) {
      assert.ok(invalid(/can't be written as JSON/)(e), String(e));
      assert.deepEqual([outcome, seen], ["permanent", []]);
      counts.refused++;
      return;
    }
    await double.run(note, { scheduled: true });
    assert.deepEqual(seen, Array(6).fill(sent));
    counts.arrived++;
  });
  await fc.assert(property, { seed: 4, numRuns: 300 });
  assert.ok(counts.arrived > 100 && counts.refused > 30, JSON.stringify(counts));
});

it("a result keeps every JSON value", async () => {
  const arrives = fc.property(nested(jsonLeaf), async (result) => {
    assert.deepEqual((await runTask(task("t", () => result))).result, result);
  });
  await fc.assert(arrives, { seed: 2, numRuns: 500 });
});

describe("through a server", { timeout: 120_000 }, () => {
  it("payloads arrive unchanged, with the user's labels only", async () => {
    const payloads = [...examples, ...(await fc.sample(value, { seed: 3, numRuns: 300 }))];
    const received: unknown[] = [];
    const receive = task("receive", { queue: "values" }, (payload: unknown, t) => {
      assert.deepEqual(Object.keys(t.labels), ["i"]);
      received[Number(t.labels.i)] = payload;
    });
    const receipts = await client.enqueueMany(payloads.map((p, i) => receive.of(p, { labels: { i: String(i) } })));
    await client.work(receive, { maxTasks: payloads.length, stopOn: [] });
    assert.deepEqual(received, payloads);
    const { payload, labels } = await client.get(receipts[4]?.id ?? "");
    assert.deepEqual([payload, labels], [42n, { i: "4" }]);
  });

  it("payloads without type hints decode as in the released SDK, and schemas restore their types", async () => {
    const received: unknown[] = [];
    const note = (p: unknown): void => void received.push(p);
    const types = [
      task("plain", note),
      task("zod", { payload: z.object({ at: z.date(), n: z.array(z.bigint()) }) }, note),
      task("valibot", { payload: v.object({ at: v.date(), n: v.array(v.bigint()) }) }, note),
    ];
    const json = '{"at":"1970-01-01T00:00:00.005Z","n":[42,9007199254740993]}';
    const stored = [...[json, "Dear Ada", "\xff"].map((p) => ["plain", p]), ["zod", json], ["valibot", json]];
    const tasks = stored.map(([kind, p = ""]) => ({
      queue: "old",
      kind,
      payload: Buffer.from(p, "latin1").toString("base64"),
    }));
    await client.call("POST", "/tasks", { tasks });
    await client.work(types, { queues: "old", concurrency: 1, maxTasks: 5, stopOn: [] });
    const typed = { at: new Date(5), n: [42n, 9007199254740993n] };
    assert.deepEqual(received, [
      { at: "1970-01-01T00:00:00.005Z", n: [42, 9007199254740993n] },
      "Dear Ada",
      new Uint8Array([255]),
      typed,
      typed,
    ]);
  });

  it("a schema restores a result's types, and a lossy result without one is logged once", async () => {
    const warnings: string[] = [];
    const own = server.client({ logger: { info() {}, warn: (m) => warnings.push(m) } });
    const typed = task("typed", { queue: "results", result: z.object({ at: z.date() }) }, () => ({ at: new Date(5) }));
    const lossy = task("lossy", { queue: "results" }, () => new Map());
    const [receipt] = await own.enqueueMany([typed.of(), lossy.of(), lossy.of()]);
    await own.work([typed, lossy], { maxTasks: 3, stopOn: [] });
    assert.deepEqual(await own.result(receipt?.id ?? "", { type: typed }), { at: new Date(5) });
    assert.equal(warnings.filter((w) => /completed, but the result is an instance of Map/.test(w)).length, 1);
    own.close();
  });

  it("a schema restores bytes in a result, even if they look like JSON", async () => {
    const binary = z.instanceof(Uint8Array);
    const [raw, nested] = [new Uint8Array([52, 50]), { a: new Uint8Array([1, 2]), b: Buffer.from("x") }];
    const whole = task("whole", { queue: "bytes", result: binary }, () => raw);
    const parts = task("parts", { queue: "bytes", result: z.object({ a: binary, b: binary }) }, () => nested);
    const [first, second] = [await client.enqueue(whole), await client.enqueue(parts)];
    await client.work([whole, parts], { maxTasks: 2, stopOn: [] });
    assert.deepEqual(
      [await client.result(first, { type: whole }), await client.result(second, { type: parts })],
      [raw, nested],
    );
  });

  for (const mode of ["a server", "the test client"]) {
    it(`a debounced payload keeps its types, and the task its labels, on ${mode}`, async () => {
      const c = mode === "a server" ? client : new TestClient();
      const options = { queue: "debounced", debounce: { key: "k", delay: "1h" } } as const;
      const { id } = await c.enqueue("x", { at: new Date(1) }, { ...options, labels: { team: "a" } });
      for (const payload of [{ at: new Date(2).toISOString(), n: 2n }, { n: 3 }, Buffer.from("4")]) {
        await c.enqueue("x", payload, options);
        const t = await c.get(id);
        assert.deepEqual([t.payload, t.labels], [payload, { team: "a" }]);
      }
    });
  }

  it("the outbox keeps the types of a debounced payload, with or without a schema", async () => {
    const options = { debounce: { key: "k", delay: "1h" } } as const;
    const rowOf = async (t: NewTask) => (await new Outbox().statement(t)).values[0];
    assert.match(await rowOf(task<Date>("x").of(new Date(), options)), /rowlock\.types/);
    assert.match(await rowOf(task("x", { payload: z.date() }).of(new Date(), options)), /rowlock\.types/);
  });

  it("a correction is refused if its types are in other places", async () => {
    const client = server.client();
    const { id } = await client.enqueue("x", { at: new Date(1) }, { queue: "replaced", delay: "1h" });
    await assert.rejects(client.correct([{ id, payload: { other: new Date(2) } }]), invalid(/same places/));
    await client.correct([{ id, payload: { at: new Date(2) } }]);
    assert.deepEqual((await client.get(id)).payload, { at: new Date(2) });
    client.close();
  });

  it("placeholders are refused in an encrypted schedule", async () => {
    const keys =
      "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c";
    const { schedules } = new TestClient({ codec: keyringOf(keys) });
    const report = task<string>("report");
    await assert.rejects(schedules.put("s", "@daily", report.of("{{nominal_time}}")), invalid(/encrypted/));
    await assert.rejects(schedules.putWorkflow("s", "@daily", { a: report.of("{{schedule}}") }), invalid(/encrypted/));
    await schedules.put("s", "@daily", report.of("{{other}}"));
  });

  it("an encrypted schedule changes only with its payload", async () => {
    const keys =
      "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c";
    const encrypting = server.client({ codec: keyringOf(keys) });
    const report = task<number>("report");
    const revisions = [];
    for (const n of [1, 1, 2, 2]) {
      const info = await encrypting.schedules.putWorkflow("sealed", "@yearly", { a: report.of(0), b: report.of(n) });
      revisions.push(info.revision);
    }
    encrypting.close();
    assert.deepEqual(revisions, [1, 1, 2, 2]);
  });

  it("a schedule takes a dialect and excluded dates, and reports mistyped placeholders", async () => {
    const options = { dialect: "quartz", except: ["*-12-25"], previewOnly: true } as const;
    const info = await client.schedules.put("s", "0 30 8 ? * 6L", task<string>("report").of("{{ schedule }}"), options);
    assert.equal(info.spec.expression, "30 8 * * friL\nexcept *-12-25");
    assert.match(info.description ?? "", /last Friday/);
    assert.match(info.warnings?.[0] ?? "", /write \{\{schedule\}\}/);
  });

  it("error and progress messages stay valid Unicode", async () => {
    const messages = ["ok \ud83d", ...[0, 1, 2, 3].map((n) => "a".repeat(n) + "😀".repeat(2000))];
    const fail = task("fail", { queue: "unicode", maxAttempts: 1 }, async (i: number, t) => {
      t.progress(1, messages[i]);
      while (!(await client.get(t.id)).progress);
      throw new Error(messages[i]);
    });
    const receipts = await client.enqueueMany(messages.map((_, i) => fail.of(i)));
    await client.work(fail, { maxTasks: messages.length, stopOn: [] });
    const [half, ...long] = await Promise.all(
      receipts.map(async (r) => (await client.get(r)).errors[0]?.message ?? ""),
    );
    assert.equal(half, "ok \ufffd");
    for (const message of long) assert.match(message, /^a{0,3}😀{1000,1024}$/u);
  });
});
