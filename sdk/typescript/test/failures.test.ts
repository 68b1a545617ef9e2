// What callers, error trackers and probes learn about tasks and workers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { it } from "node:test";
import { Client, handle, sandboxed, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import * as fc from "fast-check";
import { z } from "zod";
import fail from "./failures-handler.ts";
import { until } from "./programs.ts";
import { freePort, serverForFile } from "./server.ts";

const timeout = 120_000;
const { client } = await serverForFile();
const charge = task<string, void>("charge", { maxAttempts: 2, backoff: { delays: [1] } });
const handlers = {
  inline: handle(charge, fail),
  sandboxed: sandboxed(charge, new URL("./failures-handler.ts", import.meta.url)),
};

for (const [queue, handler] of Object.entries(handlers)) {
  it(`reports the class and the unexpected errors of a handler that is ${queue}`, { timeout }, async (t) => {
    const worker = client.worker(handler, { queues: queue, recordErrorTypes: true, concurrency: 1 });
    const firsts: boolean[] = [];
    worker.on("unexpected", (_task, _error, first) => firsts.push(first));
    void worker.run();
    t.after(() => worker.stop());
    for (const [how, errorType, events] of [
      ["plain", "CardError", [true, false]],
      ["permanent", "CardError", []],
      ["text", "Permanent", []],
      ["retry", "CardError", []],
      ["string", undefined, [true, false]],
      ["step", "CardError", [true, false]],
      ["listed", "CardError", []],
    ] as const) {
      const error = await client.result(await client.enqueue(charge, how, { queue })).catch((e) => e);
      assert.deepEqual([how, error.code, error.errorType, firsts.splice(0)], [how, "task_failed", errorType, events]);
    }
  });
}

it("records only the message by default", { timeout }, async () => {
  const receipt = await client.enqueue(charge, "plain", { maxAttempts: 1 });
  await client.work(handlers.inline, { maxTasks: 1 });
  const error = await client.result(receipt).catch((e) => e);
  assert.deepEqual([error.cause.errors[0].message, error.errorType], ["declined", undefined]);
});

it("advises deleting dead letters instead of BullMQ's removeOnFail", async () => {
  await assert.rejects(
    client.enqueue(charge, "plain", { removeOnFail: true } as never),
    /use client\.delete.*deadLetterRetention/,
  );
});

it("reads the class back from any message", async () => {
  const { withErrorType, errorTypeIn } = await import(
    new URL("../dist/esm/worker/error-type.js", import.meta.url).href
  );
  const text = fc.oneof(fc.string({ unit: "binary" }), fc.constant(" [error type: Other]"));
  const roundTrip = fc.property(fc.stringMatching(/^[\w$é]{1,256}$/), text, fc.nat(500), (name, part, times) => {
    const Class = Object.defineProperty(class extends Error {}, "name", { value: name });
    const { message } = withErrorType({ error: new Class(), message: part.repeat(times) });
    return errorTypeIn(message) === name && Buffer.byteLength(message) <= 4096;
  });
  await fc.assert(roundTrip, { seed: 1 });
});

it("prints, throws or ignores the unexpected errors of TestClient.run", { timeout }, async (t) => {
  const write = t.mock.method(process.stderr, "write", () => true);
  const run = async (how: string, throwErrors?: boolean) => {
    const double = new TestClient();
    await double.enqueue(charge, how);
    return double.run(handlers.inline, { throwErrors });
  };
  for (const how of ["plain", "step"]) await assert.rejects(run(how, true), /\(charge\) failed unexpectedly.*declined/);
  await run("permanent", true);
  await run("plain", false);
  assert.equal(write.mock.callCount(), 0);
  await run("plain");
  assert.match(String(write.mock.calls[0]?.arguments[0]), /declined\n +at decline/);
});

it("makes a receipt from an ID, which tells its state and stays plain data", { timeout }, async () => {
  const dated = task("dated", { queue: "dated", result: z.date() }, () => new Date(7));
  const receipt = await client.enqueue(dated);
  const { id } = receipt;
  assert.deepEqual([receipt, structuredClone(receipt)], Array(2).fill({ id, existing: false }));
  assert.equal(await receipt.state(), "pending");
  await client.work(dated, { maxTasks: 1 });
  assert.equal(await client.receipt(id).state(), "completed");
  assert.equal((await client.result(client.receipt(id, dated))).getTime(), 7);
  assert.equal(await (await client.enqueueMany([dated.of()]))[0]?.state(), "pending");
  await assert.rejects(client.result(client.receipt(id, charge)), /of kind "dated", not "charge"/);
  await assert.rejects(client.receipt("0000000099999").state(), { code: "not_found" });
  assert.throws(() => client.receipt(""), { code: "invalid" });
});

/** Returns the statuses of both probes, which are 0 without a response. */
function probe(addr: string): Promise<number[]> {
  const status = (path: string) =>
    fetch(`http://${addr}/${path}`, { method: "HEAD" }).then(
      (r) => r.status,
      () => 0,
    );
  return Promise.all(["healthz", "readyz?verbose"].map(status));
}

it("fails its probes while a handler is stuck, and frees their port", { timeout }, async (t) => {
  const healthAddr = `127.0.0.1:${await freePort()}`;
  const gate = new AbortController();
  const hang = task("hang", { timeout: "1s", backoff: { delays: [1] }, maxAttempts: 1_000 }, async () => {
    if (!gate.signal.aborted) await once(gate.signal, "abort");
  });
  const worker = client.worker(hang, { healthAddr });
  void worker.run();
  t.after(() => worker.stop());
  await worker.ready;
  assert.deepEqual(await probe(healthAddr), [200, 200]);
  await assert.rejects(client.work(hang, { healthAddr }), /cannot listen on healthAddr.*EADDRINUSE/);
  await Promise.all([once(worker, "stuck"), client.enqueue(hang)]);
  assert.deepEqual(await probe(healthAddr), [503, 503]);
  gate.abort();
  await until(() => worker.healthy);
  assert.deepEqual(await probe(healthAddr), [200, 200]);
  await worker.stop();
  assert.deepEqual(await probe(healthAddr), [0, 0]);
});

it("is alive but not ready before it has registered", { timeout }, async (t) => {
  for (const healthAddr of ["7303", "localhost", ":70000", "http://localhost:7303"])
    assert.throws(() => client.worker(handlers.inline, { healthAddr }), /healthAddr is/);
  const healthAddr = `127.0.0.1:${await freePort()}`;
  const down = createServer((socket) => socket.destroy());
  await once(down.listen(0, "127.0.0.1"), "listening");
  t.after(() => down.close());
  const worker = new Client({ addrs: `127.0.0.1:${(down.address() as AddressInfo).port}`, logger: null }).worker(
    handlers.inline,
    { healthAddr },
  );
  void worker.run();
  t.after(() => worker.stop());
  await until(async () => (await probe(healthAddr))[0]);
  assert.deepEqual(await probe(healthAddr), [200, 503]);
});
