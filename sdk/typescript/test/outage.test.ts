// Workers whose only server is down for longer than the session TTL.
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client, task } from "@rowlock/sdk";
import { throughProxy } from "./proxy.ts";
import { Server } from "./server.ts";

/** Starts a task for each name, with its limit on worker deaths. Kills the server, and restarts it when the handlers have stopped. */
async function loseContact(t: TestContext, limits: Record<string, number>, { losesDeaths = false } = {}) {
  const server = await Server.start("--session-ttl", "4s");
  const client = new Client({ addrs: server.url, logger: null });
  const proxied = await throughProxy(t, server, (_, body) =>
    losesDeaths && body.includes('"crashed"') ? { status: 503 } : undefined,
  );
  const starts: string[] = [];
  const stops: Promise<unknown>[] = [];
  const concurrency = Object.keys(limits).length;
  const { promise: running, resolve: allRun } = Promise.withResolvers<void>();
  const wait = task("wait", async (name: string, { signal }) => {
    if (starts.push(name) > concurrency) return;
    const stop = once(signal, "abort");
    if (stops.push(stop) === concurrency) allRun();
    await stop;
    if (name !== "completes") throw signal.reason;
  });
  const ids: Record<string, string> = {};
  for (const [name, maxWorkerDeaths] of Object.entries(limits))
    ids[name] = (await client.enqueue(wait, name, { maxWorkerDeaths })).id;
  const worker = proxied.worker(wait, { concurrency, stopOn: [] });
  const end = worker.run();
  t.after(async () => {
    await worker.stop();
    await end;
    await server.stop();
  });
  await running;
  await server.kill();
  await Promise.all(stops);
  await server.start();
  /** Returns a task's final state, its worker deaths, how often it started, and its last error. */
  const ended = async (name: string) => {
    const { state, workerDeaths, errors } = await client.wait(ids[name] as string);
    return [state, workerDeaths, starts.filter((s) => s === name).length, errors.at(-1)?.message];
  };
  return { worker, ended };
}

describe("an outage of the server", { timeout: 120_000, concurrency: true }, () => {
  it("is a worker death only for a task that allows one", async (t) => {
    const { ended } = await loseContact(t, { once: 1, completes: 1, other: 3 });
    const message = "the worker lost contact with the servers, and stopped the handler";
    assert.deepEqual(await ended("once"), ["dead_letter", 1, 1, message]);
    assert.deepEqual(await ended("completes"), ["completed", 0, 1, undefined]);
    assert.deepEqual(await ended("other"), ["completed", 0, 2, undefined]);
  });

  it("costs a task nothing if its handler was never called", async (t) => {
    const server = await Server.start("--session-ttl", "4s");
    const client = new Client({ addrs: server.url, logger: null });
    let outage: Promise<void> | undefined;
    const proxied = await throughProxy(t, server, (_, body) => {
      if (outage || !body.includes('"started":["')) return undefined;
      outage = server.kill().then(() => pause(5_000).then(() => server.start())); // fixed wait: longer than the TTL
      return { status: 503 };
    });
    let starts = 0;
    const count = task("count", { maxWorkerDeaths: 1 }, () => ++starts);
    const { id } = await client.enqueue(count);
    const worker = proxied.worker(count, { stopOn: [] });
    const end = worker.run();
    t.after(() => worker.stop().then(() => end.finally(() => server.stop())));
    const { state, workerDeaths } = await client.wait(id);
    await outage;
    assert.deepEqual([state, workerDeaths, starts], ["completed", 0, 1]);
  });

  it("is a worker death if the worker stops before it has reported that", async (t) => {
    const { worker, ended } = await loseContact(t, { once: 1 }, { losesDeaths: true });
    await worker.stop();
    assert.deepEqual(await ended("once"), ["dead_letter", 1, 1, "the worker stopped answering"]);
  });
});
