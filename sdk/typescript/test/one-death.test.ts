// Tasks that allow one worker death start once.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { describe, it, type TestContext } from "node:test";
import { Client, task } from "@rowlock/sdk";
import { throughProxy } from "./proxy.ts";
import { binary, Server } from "./server.ts";

async function startServer(t: TestContext) {
  const server = await Server.start();
  t.after(() => server.stop());
  return { server, client: new Client({ addrs: server.url, logger: null }) };
}

describe("a task that allows one worker death", { timeout: 120_000 }, () => {
  it("becomes a dead letter if it outlasts the grace period", async (t) => {
    const { client } = await startServer(t);
    const { promise: running, resolve: began } = Promise.withResolvers<void>();
    const pay = task("pay", { maxWorkerDeaths: 1 }, (_: undefined, { signal }) => {
      began();
      return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    });
    const receipt = await client.enqueue(pay, undefined);
    const worker = client.worker(pay, { gracePeriod: 1, stopOn: [] });
    const end = worker.run();
    await running;
    await worker.stop();
    await end;
    const { state, reason } = await client.get(receipt);
    assert.deepEqual([state, reason], ["dead_letter", "poison"]);
  });

  it("does not start under a lease that was reset before its start was stored", async (t) => {
    const { server, client } = await startServer(t);
    let starts = 0;
    const pay = task("pay", { maxWorkerDeaths: 1 }, () => ++starts);
    const { id } = await client.enqueue(pay);
    let isReset = false;
    const proxied = await throughProxy(t, server, (_, body) => {
      if (isReset || !body.includes('"started":["')) return undefined;
      isReset = true;
      execFileSync(binary, ["stuck", "reset", id, "--yes", "--addr", server.grpcAddr]);
      return undefined;
    });
    const worker = proxied.worker(pay, { stopOn: [] });
    const end = worker.run();
    const { state } = await client.wait(id);
    await worker.stop();
    await end;
    assert.deepEqual([state, isReset, starts], ["completed", true, 1]);
  });
});
