// Tests that need no server: payloads, options, settings, keys and schemas.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { runInNewContext } from "node:vm";
import {
  Client,
  type ClientConfig,
  handle,
  keyringOf,
  openKeyring,
  Permanent,
  RowlockError,
  type StandardSchema,
  steps,
  type TaskType,
  task,
} from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { type } from "arktype";
import * as fc from "fast-check";
import * as v from "valibot";
import { z } from "zod";

describe("payloads", () => {
  const echo = task("echo", (payload: unknown) => payload);
  const back = async (payload: unknown): Promise<unknown> => (await runTask(echo, payload)).result;

  it("keep whole numbers of any length", async () => {
    const payload = {
      id: 9007199254740993n,
      list: [-123456789012345678901234567890n, 1.5],
      text: "9007199254740993",
      small: 9007199254740991,
    };
    assert.deepEqual(await back(payload), payload);
    const client = new TestClient();
    await client.enqueue("x", payload);
    assert.deepEqual((await client.enqueued())[0]?.payload, payload);
  });

  it("keep whole numbers on both sides of 2^53, wherever they are in the text", async () => {
    for (const n of [2 ** 53 - 1, 2n ** 53n, 10n ** 16n, -(2n ** 53n), 10n ** 400n, 2 ** 53, 0.1 + 0.2, -0]) {
      for (const payload of [n, [n], { n, text: "12345678901234567890" }])
        assert.deepEqual(await back(payload), payload);
    }
  });

  it("keep a bigint an integer in a program that gives bigints a toJSON method", async (t) => {
    Object.defineProperty(BigInt.prototype, "toJSON", { value: () => "a string", configurable: true });
    t.after(() => Reflect.deleteProperty(BigInt.prototype, "toJSON"));
    assert.deepEqual(await back({ id: 2n ** 64n }), { id: 2n ** 64n });
  });

  it("write a result's Date that toJSON returns as a string", async () => {
    const ran = await runTask(task("day", () => ({ day: { toJSON: () => new Date(0) } })));
    assert.deepEqual(ran.result, { day: "1970-01-01T00:00:00.000Z" });
  });

  it("are JSON, text or bytes", async () => {
    assert.deepEqual(await back(new Uint8Array([0xff, 0x00])), new Uint8Array([0xff, 0x00]));
    assert.equal(await back("Dear Ada"), "Dear Ada");
    assert.equal(await back(undefined), undefined);
    assert.equal(await back(null), null);
    await assert.rejects(
      new TestClient().enqueue("x", () => 1),
      /payload of kind "x" is a function/,
    );
    const circle: Record<string, unknown> = {};
    circle.self = circle;
    await assert.rejects(new TestClient().enqueue("x", circle), /can't be written as JSON/);
  });

  it("make a result that is too large a permanent failure", async () => {
    const large = await runTask(task("large", () => "x".repeat(1 << 20)));
    assert.equal(large.outcome, "permanent");
    assert.match(String(large.error), /the handler finished, but .*1048578 bytes/);
  });

  it("fail only the tasks that read a dropped result", async () => {
    const client = new TestClient();
    const send = task("send", () => () => {});
    const reads = task("reads", (_, t) => t.parents[0]?.result);
    const follows = task("follows", (_, t) => t.parents[0]?.resultDropped);
    const spawns = task("spawns", async () => (await steps.spawn("child", send)).result());
    const sent = await client.enqueue(send);
    const after = { dependsOn: [sent.id] };
    const failing = [await client.enqueue("reads", null, after), await client.enqueue("spawns")];
    const following = await client.enqueue("follows", null, after);
    await client.run([send, reads, follows, spawns]);
    for (const { id } of failing) await assert.rejects(client.result(id), /dead_letter.*was dropped/);
    assert.equal(await client.result(following), true);
    assert.equal((await client.get(sent)).resultDropped, true);
    const listed = [await client.get(sent.id), await client.wait(sent.id)];
    for await (const t of client.list({ queue: "default", states: ["completed"] }))
      if (t.id === sent.id) listed.push(t);
    assert.equal(listed.length, 3);
    for (const t of listed) assert.throws(() => Number(t.result), /was dropped/);
  });

  it("complete a task without a result that cannot be encoded, and log why", async () => {
    const response = { body: "x".repeat(500_000), request: { list: [] as unknown[] } };
    response.request.list.push(response);
    for (const [result, cause] of [
      [response, /request\.list\.0 is a circular reference/],
      [() => {}, /is a function/],
      [{ toJSON: () => assert.fail("the stream is closed") }, /the stream is closed/],
    ] as const) {
      const ran = await runTask(task("send", () => result));
      assert.equal(ran.outcome, "completed");
      assert.throws(() => ran.result, /was dropped/);
      assert.match(JSON.stringify(ran), new RegExp(`result is dropped: .*${cause.source}`));
    }
    const shared = { n: [1] };
    const twice = { a: shared, b: [shared, { c: shared }], d: shared };
    assert.deepEqual((await runTask(task("twice", () => twice))).result, twice);
  });

  it("drop a result whose data JSON would lose", async () => {
    const foreign = runInNewContext("new Map([[1, 2]])");
    const lossy = [
      NaN,
      -Infinity,
      new Date(Number.NaN),
      new Map([["a", 1]]),
      new Set([1]),
      foreign,
      Float64Array.of(NaN),
      { toJSON: () => NaN },
    ];
    for (const result of [...lossy, ...lossy.map((part) => ({ rows: [{ part }] }))]) {
      const client = new TestClient();
      const compute = task("compute", () => result);
      const receipt = await client.enqueue(compute);
      assert.equal((await client.run(compute))[0]?.state, "completed");
      await assert.rejects(client.result(receipt), /was dropped/);
    }
  });

  it("keep a result that a handler only happens to return", async () => {
    const settled = await Promise.allSettled([1, Promise.reject(new Error("bounced"))]);
    for (const result of [new Response("sent"), settled, { seen: new Set(), byId: new Map(), size: 3 }]) {
      const send = task("send", () => result);
      const parent = task("parent", async () => (await steps.spawn("child", send)).result());
      assert.deepEqual(
        (await runTask(parent, undefined, { children: [send] })).result,
        JSON.parse(JSON.stringify(result)),
      );
    }
  });

  it("type a result as it arrives", async () => {
    type Tree = Date | Tree[];
    const at = new Date(5);
    const iso = at.toISOString();
    const client = new TestClient();
    const plain = task("plain", () => ({ at, pair: [at, 1] as [Date, number], tree: [[at]] as Tree, n: 1n }));
    const split = handle(task<undefined, { at?: Date }>("split"), () => ({ at }));
    const typed = task("typed", { result: z.object({ at: z.date() }) }, () => ({ at }));
    const receipts = [
      await client.enqueue(plain),
      await client.enqueue(split.of()),
      await client.enqueue(typed),
    ] as const;
    await client.run([plain, split, typed]);

    const first = await client.result(receipts[0]);
    assert.deepEqual([first.at, first.pair] satisfies [string, [string, number]], [iso, [iso, 1]]);
    // @ts-expect-error: a small bigint arrives as a number
    assert.equal(first.n satisfies bigint, 1);
    assert.equal((await client.result(receipts[1])).at satisfies string | undefined, iso);
    assert.deepEqual((await client.result(receipts[2])).at satisfies Date, at);
    assert.equal((await runTask(plain)).result?.at satisfies string | undefined, iso);
    assert.equal((await client.result(client.receipt(receipts[0].id, plain))).at satisfies string, iso);
    task("parent", async () => (await (await steps.spawn("child", plain)).result()).at satisfies string);
  });

  it("may come from another realm", async () => {
    const { at, bytes } = runInNewContext("({ at: new Date(4e12), bytes: new Uint8Array([255]) })");
    const client = new TestClient();
    const receipt = await client.enqueue("x", undefined, { runAt: at });
    assert.deepEqual((await client.get(receipt)).runAt, new Date(4e12));
    assert.deepEqual((await runTask(task("bytes", () => bytes))).result, new Uint8Array([255]));
    assert.equal(new Permanent(runInNewContext("new Error('no such file')")).message, "no such file");
  });
});

describe("options", () => {
  it("are refused by name", async () => {
    const client = new TestClient();
    const refused = (options: object, message: RegExp) =>
      assert.rejects(client.enqueue("x", undefined, options), message);
    await refused({ delay: "5" }, /delay: "5" is not a duration/);
    await refused({ ttl: -1 }, /ttl: -1/);
    await refused({ timeout: "soon" }, /timeout: "soon"/);
    await refused({ maxAttemps: 3 }, /no option "maxAttemps".*maxAttempts/);
    await refused({ runAt: new Date("x") }, /runAt is not a valid Date/);
    await refused({ debounce: { key: "a", delay: 1 }, unique: "b" }, /omit unique/);
  });
});

describe("settings", () => {
  const variables = Object.keys(process.env).filter((name) => name.startsWith("ROWLOCK_"));
  const saved = Object.fromEntries(variables.map((name) => [name, process.env[name]]));
  const clear = (): void => {
    for (const name of Object.keys(process.env)) if (name.startsWith("ROWLOCK_")) delete process.env[name];
  };
  let dir = "";
  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "rowlock-settings-"));
  });
  after(async () => {
    clear();
    Object.assign(process.env, saved);
    await rm(dir, { recursive: true });
  });
  // biome-ignore lint/suspicious/noExplicitAny: what a client is connected with isn't public
  const connection = (config: ClientConfig = {}) => (new Client(config) as any).link.connection;
  const urls = (env: Record<string, string>, config?: ClientConfig): string => {
    clear();
    Object.assign(process.env, env);
    return connection(config).urls.join();
  };

  it("come from the command line's variables", () => {
    assert.equal(urls({}), "http://127.0.0.1:7302");
    assert.equal(
      urls({ ROWLOCK_ADDR: "n1.example.com, n2.example.com:7300" }),
      "http://n1.example.com:7302,http://n2.example.com:7302",
    );
    assert.equal(
      urls({ ROWLOCK_ADDR: "n1:7300", ROWLOCK_URL: "https://tasks.example.com/" }),
      "https://tasks.example.com",
    );
    assert.equal(urls({ ROWLOCK_ADDR: "n1", ROWLOCK_TLS_CA: "ca.pem" }), "https://n1:7302");
    assert.equal(urls({ ROWLOCK_ADDR: "n1" }, { addrs: ["::1", "[::1]:8080"] }), "http://[::1]:7302,http://[::1]:8080");
    assert.equal(urls({ ROWLOCK_ADDR: "db:7302,n1:80,n2/tasks/" }), "http://db:7302,http://n1,http://n2:7302/tasks");
  });

  it("keep a token to itself", () => {
    clear();
    const token = "secret";
    assert.throws(() => new Client({ addrs: "n1", token }), /unencrypted to http:\/\/n1:7302/);
    assert.equal(connection({ addrs: "localhost", token }).token, token);
    process.env.ROWLOCK_TOKEN = token;
    assert.equal(connection().token, token);
    process.env.ROWLOCK_TASK_ID = "0000000000001"; // as in a program that a worker runs
    assert.equal(connection().token, token);
  });

  it("include token and key files with a byte order mark", async (t) => {
    clear();
    const keys = readFileSync(new URL("../../../client/keyring/testdata/keys", import.meta.url), "utf8");
    const sealed = keyringOf(`\ufeff${keys}`).encode("subject", Buffer.from("text"));
    const server = createServer((request, response) => response.end(JSON.stringify(request.headers)));
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    const addrs = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const encodings = {
      utf8: (text: string) => Buffer.from(text),
      utf16le: (text: string) => Buffer.from(text, "utf16le"),
      utf16be: (text: string) => Buffer.from(text, "utf16le").swap16(),
    };
    for (const [name, encode] of Object.entries(encodings)) {
      const file = join(dir, name);
      writeFileSync(file, encode("\ufeff# a comment\r\nsecret\r\n"));
      const { authorization } = await new Client({ addrs, tokenFile: file }).call("GET", "/whoami");
      assert.equal(authorization, "Bearer secret", name);
      writeFileSync(file, encode(`\ufeff${keys}`));
      assert.equal(String(openKeyring(file).decode("subject", sealed)), "text", name);
    }
  });

  it("say what is wrong", () => {
    clear();
    assert.throws(() => new Client({ addrs: "" }), /empty address/);
    assert.throws(() => new Client({ addrs: "a b" }), /"a b" is not an address/);
    assert.throws(() => new Client({ tls: { cert: "x" } }), /go together/);
    assert.throws(() => new Client({ tokenFile: "/nowhere" }), /\/nowhere can't be read/);
    writeFileSync(join(dir, "huge"), `secret\n${"#".repeat(4 << 20)}`);
    assert.throws(() => new Client({ tokenFile: join(dir, "huge") }), /larger than 4 MiB/);
    assert.throws(() => new Client({ inFlight: 99 }), /inFlight is 99/);
    process.env.ROWLOCK_CALL_TIMEOUT = "15";
    assert.throws(() => new Client(), /ROWLOCK_CALL_TIMEOUT: "15"/);
  });

  it("take mounted credentials", () => {
    clear();
    writeFileSync(join(dir, "ca.crt"), "-----BEGIN");
    writeFileSync(join(dir, "token"), "# a comment\nmounted\n");
    process.env.ROWLOCK_CREDENTIALS_DIR = dir;
    assert.deepEqual(connection(), {
      urls: ["https://127.0.0.1:7302"],
      token: undefined,
      tokenFile: join(dir, "token"),
      tls: { ca: join(dir, "ca.crt"), cert: undefined, key: undefined },
    });
  });
});

describe("payload keys", () => {
  const data = new URL("../../../client/keyring/testdata/", import.meta.url);
  const subject = "payload:send_email";

  it("read what the Go package wrote, and the other way round", () => {
    const keys = openKeyring(new URL("keys", data).pathname);
    assert.equal(
      Buffer.from(keys.decode(subject, readFileSync(new URL("sealed", data)))).toString(),
      '{"to":"ada@example.com"}',
    );
    assert.equal(Buffer.from(keys.decode(subject, keys.encode(subject, Buffer.from("Grüße")))).toString(), "Grüße");
  });

  it("agree with the cipher in JavaScript, which runtimes without a native one use", async () => {
    const file = new URL("keys", data).pathname;
    const keys = openKeyring(file);
    const values = await fc.sample(fc.uint8Array({ maxLength: 300, size: "max" }), { seed: 1, numRuns: 100 });
    values.push(new Uint8Array(0), new Uint8Array(100_000));
    const reseal = `
      const crypto = require("node:crypto");
      crypto.createCipheriv = crypto.createDecipheriv = () => { throw new Error("Unknown cipher"); };
      const keys = require("@rowlock/sdk").openKeyring(process.argv[1]);
      for (const line of require("node:fs").readFileSync(0, "utf8").split("\\n"))
        console.log(keys.encode("back", keys.decode("forth", Buffer.from(line, "hex"))).toString("hex"));`;
    const input = values.map((value) => Buffer.from(keys.encode("forth", value)).toString("hex")).join("\n");
    const lines = execFileSync(process.execPath, ["-e", reseal, file], { input, encoding: "utf8" }).trim().split("\n");
    assert.deepEqual(
      lines.map((line) => Uint8Array.from(keys.decode("back", Buffer.from(line, "hex")))),
      values,
    );
  });

  it("refuse what was changed, and name a missing key", () => {
    const keys = keyringOf(readFileSync(new URL("keys", data), "utf8"));
    const sealed = keys.encode(subject, Buffer.from("secret"));
    assert.throws(() => keys.decode("payload:other", sealed), /belongs to another/);
    for (let i = 17; i < sealed.length; i++) {
      const changed = Uint8Array.from(sealed, (byte, at) => (at === i ? byte ^ 1 : byte));
      assert.throws(() => keys.decode(subject, changed), /it was changed/, `byte ${i}`);
    }
    const other = Uint8Array.from(sealed, (byte, at) => (at === 10 ? byte ^ 1 : byte));
    assert.throws(() => keys.decode(subject, other), /encrypted with key .* which this program doesn't have/);
    assert.throws(() => keyringOf("# nothing\n"), /no keys found/);
    assert.throws(
      () => keyringOf("74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-AAAA"),
      /line 1: the key is incomplete/,
    );
  });
});

describe("schemas", () => {
  type Mail = TaskType<{ to: string; at: string }, { to: string; at: Date }, unknown>; // at was a string, and is a Date for the handler
  const kinds: Mail[] = [
    task("zod", { payload: z.object({ to: z.string(), at: z.coerce.date<string>() }) }),
    task("valibot", { payload: v.object({ to: v.string(), at: v.pipe(v.string(), v.toDate()) }) }),
    task("arktype", { payload: type({ to: "string", at: "string.date.parse" }) }),
  ];
  for (const kind of kinds) {
    it(`of ${kind.kind} give the types, and check payloads on both sides`, async () => {
      const year = handle(kind, ({ to, at }) => `${to} ${at.getUTCFullYear()}`);
      const right = { to: "Ada", at: "2030-01-31T08:00:00Z" };
      const wrong = { to: 7, at: right.at };
      assert.equal((await runTask(year, right)).result, "Ada 2030");
      const client = new TestClient();
      await client.enqueue(kind, right);
      // @ts-expect-error The compiler sees it too.
      const refused = client.enqueue(kind, wrong);
      await assert.rejects(refused, (e) => RowlockError.is(e, "invalid") && /to/.test(e.message));
      // @ts-expect-error And here.
      const ended = await runTask(year, wrong);
      assert.equal(ended.outcome, "permanent");
    });
  }

  it("check results", async () => {
    const count = task("count", { result: z.object({ rows: z.number() }) }, () => ({ rows: 3 }));
    assert.deepEqual((await runTask(count)).result, { rows: 3 });
    // @ts-expect-error The result must fit.
    const wrong = task("count", { result: z.object({ rows: z.number() }) }, () => ({ rows: "3" }));
    assert.equal((await runTask(wrong)).outcome, "permanent");
  });

  it("are those of @standard-schema/spec", () => {
    const theirs: StandardSchemaV1<string, Date> = z.coerce.date<string>();
    const ours: StandardSchema<string, Date> = theirs;
    assert.equal(ours["~standard"].version, 1);
  });
});
