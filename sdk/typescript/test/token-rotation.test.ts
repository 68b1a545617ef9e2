// Tokens that change: while a request is in flight, and from one caller to the next.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, it } from "node:test";
import { RowlockError, task } from "@rowlock/sdk";
import { type Rule, throughProxy } from "./proxy.ts";
import { binary, serverForFile } from "./server.ts";

const dir = mkdtempSync(join(tmpdir(), "rowlock-rotation-"));
after(() => rmSync(dir, { recursive: true }));
const bootstrap = join(dir, "bootstrap");
execFileSync(binary, ["token", "new", "--out", bootstrap], { stdio: "pipe" });
const { server, client: admin } = await serverForFile({
  flags: ["--bootstrap-token-file", bootstrap],
  config: { tokenFile: bootstrap },
});

const isDenied = (e: unknown): boolean => RowlockError.is(e, "denied");

async function createToken(name: string): Promise<string> {
  const { secret } = await admin.call<{ secret: string }>("POST", "/tokens", { name, grants: [{ role: "worker" }] });
  return secret;
}

it("a worker runs until its current token is revoked", { timeout: 120_000 }, async (t) => {
  const tokenFile = join(dir, "token");
  writeFileSync(tokenFile, await createToken("w0"));
  const client = server.client({ tokenFile });
  t.after(() => client.close());
  const ping = task("ping", (_: undefined) => {});
  const working = client.work(ping);
  async function runTask(): Promise<void> {
    const { id } = await admin.enqueue(ping, undefined);
    await Promise.race([admin.wait(id), working]);
  }

  await runTask();
  for (const n of [1, 2]) {
    writeFileSync(`${tokenFile}.new`, await createToken(`w${n}`));
    renameSync(`${tokenFile}.new`, tokenFile);
    await admin.call("DELETE", `/tokens/w${n - 1}`);
    await runTask();
  }
  await admin.call("DELETE", "/tokens/w2");
  await assert.rejects(working, isDenied);
});

it("a call tries one more token from a function", { timeout: 120_000 }, async (t) => {
  const valid = await createToken("function");
  let calls = 0;
  const renewed = server.client({ token: () => (calls++ === 0 ? "expired" : valid) });
  t.after(() => renewed.close());
  await renewed.call("GET", "/whoami");

  const neverValid = server.client({ token: () => `invalid${calls++}` });
  t.after(() => neverValid.close());
  await assert.rejects(neverValid.call("GET", "/whoami"), isDenied);
});

async function createReader(queue: string): Promise<string> {
  const grants = [{ role: "reader", queues: [queue] }];
  const { secret } = await admin.call<{ secret: string }>("POST", "/tokens", { name: queue, grants });
  return secret;
}

it("a shared wait has its caller's token", { timeout: 120_000 }, async (t) => {
  const service = readFileSync(bootstrap, "utf8").trim();
  const sales = await createReader("sales");
  const payroll = await createReader("payroll");
  const request = new AsyncLocalStorage<string>();
  const client = server.client({ token: () => request.getStore() ?? service });
  t.after(() => client.close());
  const blocker = await admin.enqueue("never", undefined, { queue: "sales" });
  for (let i = 0; i < 260; i++) request.run(sales, () => client.wait(blocker)).catch(() => {});
  const { id } = await admin.enqueue("never", undefined, { queue: "payroll" });
  await admin.cancel(id);

  const own = request.run(payroll, () => client.wait(id));
  const foreign = request.run(sales, () => client.wait(id));
  await assert.rejects(foreign, (e) => isDenied(e) || RowlockError.is(e, "not_found"));
  assert.equal((await own).state, "cancelled");
});

async function createProducer(queue: string): Promise<string> {
  const grants = [{ role: "producer", queues: [queue] }];
  const { secret } = await admin.call<{ secret: string }>("POST", "/tokens", { name: queue, grants });
  return secret;
}

it("a merged enqueue has its caller's token", { timeout: 120_000 }, async (t) => {
  const tokens = { orders: await createProducer("orders"), refunds: await createProducer("refunds") };
  const request = new AsyncLocalStorage<string>();
  const client = server.client({ token: async () => request.getStore() ?? "" });
  t.after(() => client.close());
  const enqueue = (caller: keyof typeof tokens, queue: string): Promise<string> =>
    request
      .run(tokens[caller], () => client.enqueue("job", undefined, { queue }))
      .then(
        () => "enqueued",
        (e: RowlockError) => e.code,
      );

  for (let round = 0; round < 12; round++) {
    const outcomes = await Promise.all([
      enqueue("orders", "orders"),
      enqueue("refunds", "orders"),
      enqueue("refunds", "refunds"),
      enqueue("orders", "refunds"),
    ]);
    assert.deepEqual(outcomes, ["enqueued", "denied", "enqueued", "denied"]);
  }
  for (const queue of Object.keys(tokens)) assert.equal((await admin.queues.get(queue)).pending, 12);
});

it("enqueues share requests and a producer session only with their token", { timeout: 120_000 }, async (t) => {
  const busy = await createProducer("busy");
  const rare = await createProducer("rare");
  const request = new AsyncLocalStorage<string>();
  const sent: string[] = [];
  const note: Rule = (path, body) => {
    if (path === "/v1/producers") sent.push("open");
    if (path !== "/v1/tasks") return undefined;
    const { tasks, producer_id } = JSON.parse(body.toString());
    sent.push(`${tasks.length} ${tasks[0].queue} ${producer_id ? "numbered" : "with an ID"}`);
    return undefined;
  };
  const client = await throughProxy(t, server, note, { token: () => request.getStore() ?? busy, inFlight: 1 });
  const enqueueBusy = () => client.enqueue("job", undefined, { queue: "busy" });
  const enqueueRare = () => request.run(rare, () => client.enqueue("job", undefined, { queue: "rare" }));
  while (!sent.includes("open")) await enqueueBusy();

  sent.length = 0;
  await Promise.all([enqueueRare(), enqueueBusy(), enqueueRare(), enqueueBusy(), enqueueBusy()]);
  assert.deepEqual(sent, ["2 rare with an ID", "3 busy numbered"]);
});

it("an enqueue tries one more token from a function", { timeout: 120_000 }, async (t) => {
  const valid = await createProducer("renewed");
  let calls = 0;
  const renewed = server.client({ token: () => (calls++ < 2 ? "expired" : valid) });
  t.after(() => renewed.close());
  await Promise.all([1, 2].map((n) => renewed.enqueue("job", n, { queue: "renewed" })));
  assert.equal((await admin.queues.get("renewed")).pending, 2);

  const neverValid = server.client({ token: () => `invalid${calls++}` });
  t.after(() => neverValid.close());
  await assert.rejects(neverValid.enqueue("job"), isDenied);
});

it("an enqueue can be aborted while it waits for its token", { timeout: 120_000 }, async (t) => {
  const abort = new AbortController();
  const client = server.client({ token: () => new Promise<string>(() => abort.abort()) });
  t.after(() => client.close());
  await assert.rejects(client.enqueue("job", undefined, { signal: abort.signal }), { code: "aborted" });
});
