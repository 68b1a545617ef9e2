// How many tasks a worker prefetches, and how it returns them.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { describe, it, type TestContext } from "node:test";
import { task } from "@rowlock/sdk";
import { until } from "./programs.ts";
import { throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile();
const internal = (path: string) => import(new URL(`../dist/esm/${path}.js`, import.meta.url).href);
const { Pace } = await internal("worker/pace");
const { Lease } = await internal("worker/lease");
const { performance: clock } = await internal("clock");

interface Case {
  name: string;
  slots: number;
  fixed?: number;
  steps: [action: string, first: number, second: number][];
}

interface Request {
  outcomes: { task_id: string; released?: boolean; unstarted?: boolean }[];
  max_tasks?: number;
  wait_seconds?: number;
}

function runSteps({ slots, fixed, steps }: Case): void {
  const pace = new Pace(slots, fixed);
  const lease = new Lease({});
  let now = 0;
  for (const [action, first, second] of steps) {
    switch (action) {
      case "run":
        for (let i = 0; i < first; i++) {
          const running = new Lease({});
          pace.start(running, now);
          now += second;
          pace.finish(running, now);
        }
        break;
      case "start":
        for (let i = 0; i < first; i++) pace.start(new Lease({}), now);
        break;
      case "pass":
        now += first;
        break;
      case "lease":
        lease.given = { timeout_seconds: second / 1000 };
        lease.receivedAt = now;
        lease.handlerTime = pace.handlerTime(now);
        break;
      case "return":
        pace.reset();
        break;
      case "prefetch":
        assert.equal(pace.prefetch, first);
        break;
      case "patience":
        assert.equal(pace.patience(lease, now), first);
        break;
      default:
        assert.fail(`unknown step ${action}`);
    }
  }
}

describe("the prefetch rule", () => {
  const cases: Case[] = JSON.parse(readFileSync("../conformance/prefetch.json", "utf8"));
  for (const c of cases) it(c.name, () => runSteps(c));
});

/** Runs quick tasks and then a slow one, behind which another is prefetched. The SDK's clock moves only in `pass`. */
async function behindSlowTask(t: TestContext, queue: string) {
  let now = Math.ceil(clock.now());
  t.mock.method(clock, "now", () => now);
  t.after(() => worker.stop()); // before the proxy closes
  const requests: Request[] = [];
  const own = await throughProxy(t, server, (path, body) => {
    if (path.endsWith(":exchange") && body.length > 0) requests.push(JSON.parse(body.toString()));
    return undefined;
  });
  let finish: (() => void) | undefined;
  const step = task("step", { queue }, async (slow: boolean, { signal }) => {
    if (slow) await Promise.race([once(signal, "abort"), new Promise<void>((resolve) => (finish = resolve))]);
    signal.throwIfAborted();
  });
  const receipts = await client.enqueueMany([false, false, false, false, true, false].map((slow) => step.of(slow)));
  const worker = own.worker(step, { concurrency: 1, gracePeriod: 0, stopOn: [] });
  void worker.run();
  await until(() => finish !== undefined);
  const releases = () => requests.flatMap((r) => r.outcomes).filter((o) => o.released);
  return {
    worker,
    requests,
    finish: () => finish?.(),
    pass: (ms: number) => (now += ms),
    /** Lists the position of each released task, and whether it was unstarted. */
    released: () => releases().map((o) => [receipts.findIndex((r) => r.id === o.task_id), o.unstarted === true]),
  };
}

describe("a prefetched task", { timeout: 600_000 }, () => {
  it("is returned after 50 ms behind a handler, and not leased again", async (t) => {
    const { requests, pass, released } = await behindSlowTask(t, "returned");
    pass(50);
    await until(async () => (await client.queues.get("returned")).pending === 1);
    assert.deepEqual(released(), [[5, true]]);
    assert.ok(requests.every((r) => !r.wait_seconds || r.max_tasks === 1));
  });

  it("is returned if the handler kept the timer from firing", async (t) => {
    const { worker, pass, finish, released } = await behindSlowTask(t, "blocked");
    pass(50);
    finish();
    await until(() => worker.stats.completed === 6);
    assert.deepEqual(released(), [[5, true]]);
  });

  it("is unstarted at a shutdown, unlike a running one", async (t) => {
    const { worker, released } = await behindSlowTask(t, "stopped");
    await worker.stop();
    assert.deepEqual(Object.fromEntries(released()), { 4: false, 5: true });
  });
});
