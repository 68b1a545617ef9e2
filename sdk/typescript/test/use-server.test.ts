// The real server of users' tests. sdk/hosts/node runs it under Jest and Vitest.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text as readAll } from "node:stream/consumers";
import { after, afterEach, beforeEach, describe, it, type TestContext } from "node:test";
import { Client, type Stopped, task } from "@rowlock/sdk";
import { type TestServerConfig, useServer } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { binary, freePort, Server } from "./server.ts";

const timeout = 120_000;
const FIRST_ID = "0000000000001";
const scratch = mkdtempSync(join(tmpdir(), "rowlock-use-server-"));
after(() => rmSync(scratch, { recursive: true, force: true }));
const elsewhere = `http://127.0.0.1:${await freePort()}`;
Object.assign(process.env, { ROWLOCK_BINARY: binary, TMPDIR: scratch, ROWLOCK_URL: elsewhere });

const echo = task("echo", (text: string) => text);

function listens(url: string): Promise<boolean> {
  return fetch(url, { method: "HEAD" }).then(Boolean, () => false);
}

/** Returns the hooks that `useServer` registers, so that a test can call them. */
function hooksOf(config: Partial<TestServerConfig> = {}) {
  const hooks = { enter: async () => {}, leave: async () => {} };
  const server = useServer({
    beforeEach: (hook) => Object.assign(hooks, { enter: hook }),
    afterEach: (hook) => Object.assign(hooks, { leave: hook }),
    ...config,
  });
  return { ...hooks, server };
}

function setEnvironment(t: TestContext, variables: Record<string, string>): void {
  const before = process.env;
  process.env = { ...before, ...variables };
  t.after(() => {
    process.env = before;
  });
}

describe("under node:test", { timeout }, () => {
  const client = new Client({
    logger: null,
    middleware: [(t) => ({ ...t, options: { ...t.options, fairKey: "acme" } })],
  });
  const worker = () => client.worker(echo, { middleware: [async (_, t, next) => `${await next()} ${t.fairKey}`] });
  const server = useServer({ beforeEach, afterEach, client, worker });

  for (const text of ["first", "second"]) {
    it(`the ${text} test has an empty server, and the application's client and worker`, async (t) => {
      const receipt = await client.enqueue(echo, text);
      assert.equal(receipt.id, FIRST_ID);
      await t.test("a subtest shares it", async () => assert.equal(await client.result(receipt), `${text} acme`));
      assert.equal((await new Client().get(receipt)).state, "completed");
      assert.equal(server.client, client);
    });
  }
});

it("restores the application and stops its handlers", { timeout }, async (t) => {
  const client = new Client({ logger: null, retryFor: 0 });
  setEnvironment(t, { ROWLOCK_TLS_CA: "missing.pem" });
  const before = { ...process.env };
  let signal: AbortSignal | undefined;
  const endless = task("endless", async (_, running) => {
    signal = running.signal;
    await once(signal, "abort");
  });
  const { enter, leave, server } = hooksOf({ worker: () => client.worker(endless) });
  await enter();
  const { url } = server;
  await server.client.enqueue(endless);
  await until(() => signal);
  await leave();
  assert.equal((signal?.reason as Stopped | undefined)?.why, "shutdown");
  assert.equal(await listens(url), false);
  assert.deepEqual(readdirSync(scratch), []);
  assert.deepEqual({ ...process.env }, before);
  await assert.rejects(client.get(FIRST_ID), { reason: "no_test_server" });
  server.release();
  await assert.rejects(client.get(FIRST_ID), (e: Error) => e.message.includes(elsewhere));
  assert.throws(() => server.client, /only during a test/);
});

it("keeps the client from its own server until every suite has released it", { timeout }, async (t) => {
  const real = await Server.start();
  t.after(() => real.stop());
  const client = real.client();
  const receipt = await client.enqueue(echo, "precious");
  const worker = client.worker(echo, { queues: "other" });
  const ended = worker.run();
  await worker.ready;
  const isRefused = async (): Promise<void> => {
    await assert.rejects(client.queues.purge("default"), { reason: "no_test_server" });
    await assert.rejects(client.enqueue(echo, "stray"), { reason: "no_test_server" });
    await assert.rejects(client.watch().next(), { reason: "no_test_server" });
  };
  const [outer, inner] = [hooksOf({ client }), hooksOf({ client })];
  await isRefused();
  assert.equal(await ended, "stopped");
  for (const hook of [outer.enter, inner.enter, outer.leave]) await hook();
  await assert.rejects(client.get(receipt), { code: "not_found" });
  await inner.leave();
  outer.server.release();
  await isRefused();
  inner.server.release();
  assert.equal((await client.get(receipt)).state, "pending");

  const { server } = hooksOf({ client });
  client.close();
  server.release();
  await assert.rejects(client.get(receipt), /the client is closed/);
});

it("prints a handler's crash, and fails only that test with throwErrors", { timeout }, async (t) => {
  const program = `
    import { afterEach, beforeEach, describe, it } from "node:test";
    import { Client, task } from "@rowlock/sdk";
    import { useServer } from "@rowlock/sdk/testing";
    for (const throwErrors of [undefined, true]) describe("suite", () => {
      useServer({ beforeEach, afterEach, throwErrors });
      it("crashes " + throwErrors, async () => {
        const client = new Client({ logger: null });
        await client.enqueue("bug");
        await client.work(task("bug", () => null.length), { maxTasks: 1 });
      });
      if (throwErrors) it("follows", () => {});
    });`;
  const { NODE_TEST_CONTEXT: _, ...env } = process.env;
  const child = spawn(process.execPath, ["--test-reporter=tap", "--input-type=module", "-e", program], { env });
  t.after(() => child.kill("SIGKILL"));
  const [report, printed] = await Promise.all([readAll(child.stdout), readAll(child.stderr)]);
  assert.match(report, / {2}ok 1 - crashes undefined.*not ok 1 - crashes true.*TypeError.* {2}ok 2 - follows/s);
  assert.equal(printed.match(/\(bug\) failed unexpectedly: TypeError/g)?.length, 1);
});

it("keeps the producer session of one server from the next", { timeout }, async () => {
  const client = new Client({ logger: null });
  const { enter, leave } = hooksOf({ client });
  // The ninth request opens a session, which the next server does not know.
  const times = (n: number, producer: Client): Client[] => Array(n).fill(producer);
  for (const producers of [() => times(9, client), () => [...times(10, new Client()), client]]) {
    await enter();
    const ids: string[] = [];
    for (const producer of producers()) ids.push((await producer.enqueue(echo, "x")).id);
    await leave();
    assert.deepEqual(ids, [...new Set(ids)]);
  }
});

it("ends the server of a parallel process that is killed", { timeout }, async (t) => {
  const program = `
    import { useServer } from "@rowlock/sdk/testing";
    const server = useServer({ beforeEach: (hook) => hook().then(() => console.log(server.url)), afterEach() {} });`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program], { detached: true });
  t.after(() => child.kill("SIGKILL"));
  const url = String(await once(child.stdout, "data")).trim();
  const { enter, leave, server } = hooksOf();
  t.after(leave);
  await enter();
  assert.notEqual(url, server.url);
  assert.ok(await listens(url));
  assert.equal(readdirSync(scratch).length, 2);
  process.kill(-(child.pid as number), "SIGKILL");
  await until(() => readdirSync(scratch).length === 1);
  assert.deepEqual([await listens(url), await listens(server.url)], [false, true]);
});

it("ends the server of a test that skips itself", { timeout }, async (t) => {
  const program = `
    import { afterEach, beforeEach, test } from "node:test";
    import { useServer } from "@rowlock/sdk/testing";
    useServer({ beforeEach, afterEach });
    test("skips", (t) => t.skip());`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program], { stdio: "ignore" });
  t.after(() => child.kill("SIGKILL"));
  assert.deepEqual(await once(child, "exit"), [0, null]);
});

it("says why a test cannot start, and leaves nothing behind", { timeout }, async (t) => {
  const refuses = async (config: Partial<TestServerConfig>, message: RegExp): Promise<void> => {
    const { enter, leave } = hooksOf(config);
    await assert.rejects(enter(), message);
    await leave();
    assert.deepEqual(readdirSync(scratch), []);
  };
  assert.throws(() => useServer({} as TestServerConfig), /needs the test runner's hooks/);
  await refuses({ flags: ["--no-such-flag"] }, /did not become ready.*--no-such-flag/s);
  await refuses({ worker: (client) => client.worker(echo, { queues: "no such queue!" }) }, /no such queue!/);
  setEnvironment(t, { ROWLOCK_BINARY: join(scratch, "missing") });
  await refuses({}, /missing did not become ready/);
  Object.assign(process.env, { ROWLOCK_BINARY: "", PATH: scratch });
  await refuses({}, /not installed: install the package @rowlock\/server/);
});

it("a client from the environment uses each test's server, and one with addrs keeps its own", { timeout }, async () => {
  const early = new Client({ logger: null, retryFor: 0 });
  const explicit = new Client({ addrs: elsewhere, logger: null, retryFor: 0 });
  const { enter, leave, server } = hooksOf();
  let lazy: Client | undefined;
  for (const _ of [1, 2]) {
    await enter();
    try {
      lazy ??= new Client({ logger: null, retryFor: 0 });
      const receipts = [await early.enqueue(echo, "early"), await lazy.enqueue(echo, "lazy")];
      for (const receipt of receipts) assert.equal((await server.client.get(receipt)).state, "pending");
      await assert.rejects(explicit.enqueue(echo, "explicit"), { code: "unavailable" });
    } finally {
      await leave();
    }
  }
  await assert.rejects(early.enqueue(echo, "afterwards"), { code: "unavailable" });
});
