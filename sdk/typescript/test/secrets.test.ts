// Errors that quote an encrypted payload, or the item of another task.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import {
  type Client,
  type Codec,
  combine,
  failureHandler,
  handle,
  keyringOf,
  Permanent,
  sandboxed,
  task,
} from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import leak, { type Case } from "./secrets-handler.ts";
import { serverForFile } from "./server.ts";

const { server } = await serverForFile();

const MARKER = "planted-secret";
const keys = keyringOf(
  "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c",
);
const STORED = {
  unexpected: "RangeError",
  text: "a value that is not an Error",
  chosen: "Your card has expired",
  later: "the bank is closed",
  passed: "RangeError",
  step: 'RangeError: step "look up" failed',
};

/** Starts a worker that lasts as long as the test. */
function start(t: TestContext, type: Parameters<Client["worker"]>[0], queue: string, codec?: Codec) {
  const log: string[] = [];
  const logger = { info: (line: string) => log.push(line), warn: (line: string) => log.push(line) };
  const client = server.client({ logger, ...(codec && { codec }) });
  const worker = client.worker(type, { queues: [queue], concurrency: 2, stopOn: [] });
  worker.on("completed", () => assert.fail(MARKER));
  const end = worker.run();
  t.after(async () => {
    await worker.stop();
    await end;
    client.close();
  });
  return { client, log };
}

/** Waits until a task has output, and returns it. */
async function outputOf(client: Client, id: string): Promise<string> {
  for (let tries = 0; tries < 1000; tries++) {
    let text = "";
    for await (const chunk of client.output(id)) text += chunk.text;
    if (text) return text;
    await pause(20);
  }
  return "";
}

/** Returns the contents of the server's data directory. */
function storedFiles(): Buffer {
  const paths = readdirSync(server.dir, { recursive: true }).map((name) => join(server.dir, String(name)));
  return Buffer.concat(paths.filter((path) => statSync(path).isFile()).map((path) => readFileSync(path)));
}

const leaking = task<Case>("leak", { maxAttempts: 1, maxWorkerDeaths: 1 });
const places = {
  process: handle(leaking, leak),
  sandbox: sandboxed(leaking, new URL("./secrets-handler.ts", import.meta.url)),
};
for (const [queue, type] of Object.entries(places)) {
  it(`stores and logs the class of an error in the ${queue}`, async (t) => {
    const wrapped: Codec = { encode: async (...args) => keys.encode(...args), decode: keys.decode.bind(keys) };
    const { client, log } = start(t, type, queue, wrapped);
    const dir = mkdtempSync(join(tmpdir(), "rowlock-secrets-"));
    t.after(() => rmSync(dir, { recursive: true }));
    const notes = join(dir, "notes");
    const run = async (name: string) =>
      client.wait((await client.enqueue(leaking, { name, secret: MARKER, notes }, { queue })).id);

    const crash = queue === "sandbox" && { crash: "the sandbox process exited with code 1" };
    for (const [name, stored] of Object.entries({ ...STORED, ...crash })) {
      const { id, errors } = await run(name);
      assert.equal(errors.at(-1)?.message, stored);
      if (name !== "crash") assert.match(errors.at(-1)?.detail ?? "", new RegExp(MARKER));
      assert.match(await outputOf(client, id), new RegExp(MARKER));
    }
    await run("replayed");
    assert.equal(readFileSync(notes, "utf8"), `RangeError ${MARKER}\n`.repeat(2));

    for (const name of ["invalid result", "lossy result", "changed step", "changed child"])
      assert.equal((await run(name)).state, "completed");
    assert.match(log.join("\n"), /step "link" is an instance of URL/);
    assert.doesNotMatch(log.join("\n"), new RegExp(MARKER));

    const files = storedFiles();
    assert.ok(files.includes("Your card has expired"));
    assert.ok(!files.includes(MARKER));
    assert.match(log.join("\n"), /RangeError/);
  });
}

it("encrypts the keys under which a payload has dates and bigints", async (t) => {
  const secret = "planted-key".repeat(140); // several labels
  const paid = (amount: bigint) => ({ paid: { [secret]: amount }, at: new Date(5) });
  const received: unknown[] = [];
  const failed = failureHandler("unpaid", (payload: unknown) => void received.push(payload));
  const pay = task("pay", { queue: "hints", onFailure: failed }, (payload: object): void => {
    received.push(payload);
    throw new Permanent("declined");
  });
  const client = server.client({ codec: keys });
  t.after(() => client.close());

  const debounce = { debounce: { key: "k", delay: "2s" } } as const;
  const { id } = await client.enqueue(pay, { old: 1n }, { ...debounce, labels: { team: "a" } });
  await client.enqueue(pay, paid(1n), debounce);
  const { payload, labels } = await client.get(id);
  assert.deepEqual([payload, labels], [paid(1n), { team: "a" }]);
  const corrected = { added: 7, ...paid(2n) };
  await client.edit([{ id, payload: corrected }]);
  start(t, [pay, failed], "hints", keys);
  await client.wait(id);
  for await (const handler of client.list({ queue: "hints", kind: "unpaid" })) await client.wait(handler.id);
  assert.deepEqual(received, [corrected, corrected]);

  const put = (payload: object) => client.schedules.put("pay", "@yearly", pay.of(payload));
  await put(paid(3n));
  const stored = async () =>
    (await client.call<{ schedule: { task: unknown } }>("GET", "/schedules/pay")).schedule.task;
  const first = await stored();
  await put(paid(3n));
  assert.deepEqual(await stored(), first);
  await put({ ...paid(3n), at: new Date(5).toISOString() }); // the same JSON
  assert.notDeepEqual(await stored(), first);

  assert.ok(!storedFiles().includes("planted-key"));
});

it("reads both stored forms of type hints, and keeps those that name no key plain", async (t) => {
  const client = server.client({ codec: keys });
  t.after(() => client.close());
  const plain = '{"bigint":[["n"]]}';
  const relayed = Buffer.from(keys.encode("payload:rowlock.types", Buffer.from(plain))).toString("base64");
  for (const hints of [plain, relayed]) {
    const stored = await client.enqueue("stored", { n: 1 }, { labels: { "rowlock.types": hints } });
    assert.deepEqual((await client.get(stored.id)).payload, { n: 1n });
  }
  const { id } = await client.enqueue("list", [1n]);
  const { task } = await client.call<{ task: { labels: object } }>("GET", `/tasks/${id}`);
  assert.deepEqual(task.labels, { "rowlock.types": '{"bigint":[[null]]}' });
});

it("does not store a schema's message", async (t) => {
  const validate = (value: unknown) => ({ issues: [{ message: `received ${value}` }] });
  const payload = { "~standard": { version: 1 as const, vendor: "test", validate } };
  const { client } = start(
    t,
    handle(task("strict", { payload }), () => {}),
    "schema",
    keys,
  );
  const { errors } = await client.wait((await client.enqueue(task<string>("strict"), MARKER, { queue: "schema" })).id);
  assert.equal(errors.at(-1)?.message, "the payload does not match its schema");
});

it("stores the class in the test client too", async () => {
  const client = new TestClient({ codec: keys, logger: null });
  const { id } = await client.enqueue(leaking, { name: "passed", secret: MARKER, notes: "" });
  await client.run(places.process);
  assert.equal((await client.wait(id)).errors.at(-1)?.message, "RangeError");
});

it("stores the message if the codec does not encrypt", async (t) => {
  const reverse = (_: string, data: Uint8Array) => Uint8Array.from(data).reverse();
  const { client } = start(t, places.process, "plain", { encode: reverse, decode: reverse });
  const { id } = await client.enqueue(leaking, { name: "", secret: "readable", notes: "" }, { queue: "plain" });
  assert.equal((await client.wait(id)).errors.at(-1)?.message, "readable");
});

for (const codec of [undefined, keys]) {
  it(`stores the class of a combined call's error, and logs its ${codec ? "class" : "text"}`, async (t) => {
    const insert = combine({ size: 2, wait: "1m" }, (rows: string[]): void => {
      throw new Permanent(new RangeError(`duplicate rows ${rows}`));
    });
    const type = task("insert", { queue: "combined", maxAttempts: 1 }, (row: string) => insert(row));
    const { client, log } = start(t, type, "combined", codec);
    for (const { id } of [await client.enqueue(type, "customer-a"), await client.enqueue(type, "customer-b")]) {
      assert.equal((await client.wait(id)).errors.at(-1)?.message, "a call shared by 2 items failed: RangeError");
      assert.doesNotMatch(await outputOf(client, id), /customer-/);
    }
    assert.match(log.join("\n"), /a combined call of 2 items failed: /);
    assert.equal(log.join("\n").includes("duplicate rows customer-"), !codec);
  });
}

it("stores the cause of a permanent failure only in its detail", async (t) => {
  const charge = task("charge", { queue: "causes" }, (): void => {
    throw new Permanent("card expired", { cause: new Error("card 4242") });
  });
  const { client } = start(t, charge, "causes", keys);
  const { id } = await client.enqueue(charge, undefined);
  const failure = (await client.wait(id)).errors.at(-1);
  assert.equal(failure?.message, "card expired");
  assert.match(failure?.detail ?? "", /card 4242/);
});
