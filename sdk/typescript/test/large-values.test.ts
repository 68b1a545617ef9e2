// The size limits apply to a codec's output, and a codec can ask for a retry.
import assert from "node:assert/strict";
import { after, before, describe, it, type TestContext } from "node:test";
import { inspect } from "node:util";
import { deflateSync, inflateSync } from "node:zlib";
import {
  type Client,
  type Codec,
  handle,
  Permanent,
  RetryAfter,
  RowlockError,
  sandboxed,
  steps,
  task,
} from "@rowlock/sdk";
import { until } from "./programs.ts";
import { Server } from "./server.ts";

const module = new URL("./programs/large.mjs", import.meta.url);
const store = task<string, string>("store");
const WAYS = ["result", "step", "checkpoint"];
const LARGE = "x".repeat(1 << 20);
const GUIDE = /\/docs\/guides\/large-values\.md/;

const compressing = {
  encode: (_: string, data: Uint8Array) => deflateSync(data, { level: 1 }),
  decode: (_: string, data: Uint8Array) => inflateSync(data),
};
const unchanged: Codec = { encode: (_, data) => data, decode: (_, data) => data };

/** Returns a codec that throws an error for the subjects with a prefix. */
function failing(method: keyof Codec, prefix: string, error: Error): Codec {
  const convert = (subject: string, data: Uint8Array): Uint8Array => {
    if (subject.startsWith(prefix)) throw error;
    return compressing[method](subject, data);
  };
  return { ...compressing, [method]: convert };
}

describe("large values", { timeout: 240_000 }, () => {
  let server: Server;
  let queues = 0;
  before(async () => {
    server = await Server.start();
  });
  after(() => server?.stop());

  function connect(t: TestContext, codec: Codec | undefined): Client {
    const client = server.client({ codec });
    t.after(() => client.close());
    return client;
  }

  for (const place of ["the worker", "a sandbox"]) {
    /** Starts a worker on a new queue. `thrown` collects the errors that its middleware sees. */
    async function start(t: TestContext, codec?: Codec) {
      const [client, queue, thrown] = [connect(t, codec), `large-${++queues}`, [] as unknown[]];
      const type =
        place === "a sandbox" ? sandboxed(store, module) : handle(store, (await import(module.href)).default);
      const note = (error: unknown): never => {
        thrown.push(error);
        throw error;
      };
      const middleware = [(_: unknown, __: unknown, next: () => Promise<unknown>) => next().catch(note)];
      const worker = client.worker(type, { queues: [queue], concurrency: 1, stopOn: [], middleware });
      void worker.run();
      t.after(() => worker.stop());
      return { client, thrown, enqueue: (way: string) => client.enqueue(store, way, { queue }) };
    }

    it(`fit after a codec has shrunk them, in ${place}`, async (t) => {
      const { client, enqueue } = await start(t, compressing);
      for (const way of WAYS) assert.ok((await client.result(await enqueue(way))) === LARGE, way);
    });

    it(`fail permanently if they stay too large, in ${place}`, async (t) => {
      for (const codec of [undefined, unchanged]) {
        const { client, enqueue, thrown } = await start(t, codec);
        for (const way of WAYS) {
          const info = await client.wait(await enqueue(way));
          assert.deepEqual([info.state, info.attempt], ["dead_letter", 1], way);
          assert.match(info.errors[0]?.message ?? "", GUIDE);
          if (way === "result") assert.equal(thrown.length, place === "a sandbox" && !codec ? 1 : 0);
        }
      }
    });

    for (const [method, way] of [
      ["encode", "result"],
      ["encode", "step"],
      ["decode", "signal"],
    ] as const) {
      it(`are retried if the codec throws RetryAfter when it must ${method} a ${way}, in ${place}`, async (t) => {
        const { client, enqueue } = await start(t, failing(method, way, new RetryAfter("the bucket is down", "1h")));
        const { id } = await enqueue(way);
        if (way === "signal") await client.signal(id, "value", "small");
        await until(async () => {
          const { state, errors } = await client.get(id);
          return errors.length > 0 || state === "completed";
        });
        const info = await client.get(id);
        assert.equal(info.state, "scheduled");
        assert.match(info.errors[0]?.message ?? "", /the bucket is down/);
        assert.ok(Number(info.runAt) > Date.now() + 1_800_000, `it runs at ${info.runAt}`);
      });
    }
  }

  it("are dropped from a completed task if the codec throws anything else", async (t) => {
    const retry = new RetryAfter("later", "1h");
    const unwritable = {
      toJSON() {
        throw retry;
      },
    };
    for (const [codec, result] of [
      [failing("encode", "result", new Error("no key")), "sent"],
      [failing("encode", "result", new Permanent(retry)), "sent"],
      [compressing, unwritable],
    ] as const) {
      const [client, send] = [connect(t, codec), task("send", () => result)];
      const receipt = await client.enqueue(send);
      await client.work(send, { maxTasks: 1, stopOn: [] });
      const info = await client.get(receipt);
      assert.deepEqual([info.state, info.attempt], ["completed", 1]);
    }
  });

  it("are not kept in the cache of journals, which counts only their stored size", async (t) => {
    const decoded = new Map<string, number>();
    const decode = (subject: string, data: Uint8Array): Uint8Array => {
      decoded.set(subject, (decoded.get(subject) ?? 0) + 1);
      return inflateSync(data);
    };
    const client = connect(t, { ...compressing, decode });
    const replays = task("replays", async () => {
      await steps.run("large", () => LARGE);
      // The lease omits a long journal, which the worker then reads through its cache.
      await Promise.all(Array.from({ length: 300 }, (_, i) => steps.run(`small-${i}`, () => i)));
      for (let i = 0; i < 3; i++) await steps.wait(`resume-${i}`);
    });
    const worker = client.worker(replays, { queues: ["replays"], stopOn: [] });
    void worker.run();
    t.after(() => worker.stop());
    const { id } = await client.enqueue(replays, undefined, { queue: "replays" });
    for (let i = 0; i < 3; i++) {
      await until(async () => (await client.get(id)).state === "blocked");
      await client.signal(id, `resume-${i}`);
    }
    await client.wait(id);
    assert.deepEqual([decoded.get("step:small-0"), decoded.get("step:large")], [1, 3]);
  });

  it("are accepted from a client whose codec shrinks them, and otherwise refused with a link", async (t) => {
    const [plain, shrinking] = [connect(t, undefined), connect(t, compressing)];
    const { id } = await plain.enqueue("waits", undefined, { queue: "unused" });
    for (const call of [
      (client: Client) => client.enqueue(store, LARGE, { queue: "unused" }),
      (client: Client) => client.send(id, "mailbox", LARGE),
      (client: Client) => client.schedules.put("large", "@yearly", store.of(LARGE)),
      // These exceed the limits of a request, in the server and in the client.
      (client: Client) => client.enqueue(store, LARGE.repeat(5), { queue: "unused" }),
      (client: Client) => client.enqueue(store, LARGE.repeat(7), { queue: "unused" }),
    ]) {
      await call(shrinking);
      await assert.rejects(call(plain), GUIDE);
    }
  });

  it("that are stored elsewhere are not returned as references", async (t) => {
    const reference = Buffer.from(`\xf5rowlock\x0212345678${"a".repeat(64)}`, "latin1");
    const [client, stores] = [connect(t, undefined), task("stores", () => reference)];
    const receipt = await client.enqueue(stores);
    await client.work(stores, { maxTasks: 1, stopOn: [] });
    await assert.rejects(client.result(receipt), /stored elsewhere/);
  });

  describe("that a client cannot decode", () => {
    /** Runs a task whose payload, step value and result are all stored with a prefix, and returns its ID. */
    async function storeWith(t: TestContext, prefix: Buffer): Promise<string> {
      const client = connect(t, {
        encode: (_, data) => Buffer.concat([prefix, data]),
        decode: (_, data) => data.subarray(prefix.length),
      });
      const stores = task("stores", { queue: `large-${++queues}` }, (n: number) => steps.run("sum", () => n));
      const { id } = await client.enqueue(stores, 7);
      await client.work(stores, { maxTasks: 1, stopOn: [] });
      return id;
    }

    /** Returns functions that read each value of a task, after the calls that fetch them have succeeded. */
    async function readers(client: Client, id: string): Promise<(() => unknown)[]> {
      const info = await client.get(id);
      const infos = [info, await client.wait(id)];
      for await (const listed of client.list({ queue: info.queue, states: ["completed"] })) infos.push(listed);
      assert.equal(infos.length, 3);
      for (const each of infos) assert.match(inspect(each), /state: 'completed'/);
      const [step] = await client.steps(id);
      return [...infos.flatMap((each) => [() => each.payload, () => each.result]), () => step?.value];
    }

    const throwing = (error: Error): Codec => failing("decode", "", error);
    const reference = Buffer.from("\xf5rowlock\x0212345678", "latin1");
    const ownFormat = Buffer.from("s3://");

    for (const [name, prefix, error] of [
      ["a reference", reference, new RetryAfter("the bucket is down", "1s")],
      ["a reference, with any error", reference, new Error("no such object")],
      ["a value in its own format for now", ownFormat, new RetryAfter("the bucket is down", "1s")],
    ] as const) {
      it(`throw when they are read, if the codec fails to fetch ${name}`, async (t) => {
        const id = await storeWith(t, prefix);
        const client = connect(t, throwing(error));
        for (const read of await readers(client, id)) assert.throws(read, error);
        await assert.rejects(client.result(id), error);

        for (const info of [await client.get(id), ...(await client.steps(id))]) {
          assert.throws(() => JSON.stringify(info), error);
          assert.throws(() => ({ ...info }), error);
        }
      });
    }

    const missingKey = new RowlockError("invalid", "no key", { reason: "missing_key" });
    for (const [name, prefix, codec] of [
      ["the codec", reference, undefined],
      ["the key of a fetched value", reference, throwing(missingKey)],
      ["the key", Buffer.from(`\xf5rowlock\x01${"x".repeat(48)}`, "latin1"), undefined],
      ["the format", ownFormat, compressing],
    ] as const) {
      it(`are bytes for a client that lacks ${name}`, async (t) => {
        const id = await storeWith(t, prefix);
        for (const read of await readers(connect(t, codec), id))
          assert.deepEqual(read(), new Uint8Array(Buffer.concat([prefix, Buffer.from("7")])));
      });
    }
  });
});
