// Executes the code of docs/guides/bullmq.md with BullMQ and Redis.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { describe, it } from "node:test";
import { Client, task } from "@rowlock/sdk";
import { FlowProducer, Job, Queue, Worker } from "bullmq";
import { startRedis, startRowlock } from "./support.js";

const DAY = 86_400_000;
process.env.ROWLOCK_URL = await startRowlock();
const rowlock = new Client();
const connection = await startRedis();

const guide = readFileSync(process.env.BULLMQ_GUIDE, "utf8");
const [withBullMQ, withRowlock, migration, ...untested] = [...guide.matchAll(/^```ts\n(.*?)^```$/gms)].map((m) => m[1]);
const AsyncFunction = (async () => {}).constructor;

/** Runs a code block with some names in scope, and without the type annotation of a parameter. */
function execute(code, scope) {
  return new AsyncFunction(...Object.keys(scope), code.replace(/: \{ \w+: \w+ \}/, ""))(...Object.values(scope));
}

/** Runs the migration, and returns its warnings. */
async function migrate(queue, client = rowlock) {
  const warnings = [];
  await execute(migration, { queue, rowlock: client, console: { warn: (message) => warnings.push(message) } });
  return warnings;
}

function open(t, Class, ...args) {
  const instance = new Class(...args, { connection });
  t.after(() => instance.close());
  return instance;
}

async function tasksOf(queue) {
  const tasks = [];
  for await (const t of rowlock.list({ queue: queue.name })) tasks.push(t);
  return tasks;
}

describe("the guide", { timeout: 240_000 }, () => {
  it("converts a queue", async () => {
    assert.deepEqual(untested, []);
    const sent = [];
    const scope = { connection, to: "ada", send: (to) => sent.push(to), report: assert.ifError };
    const { queue, worker } = await execute(`${withBullMQ}; return { queue, worker }`, { ...scope, Queue, Worker });
    await once(worker, "completed");
    await Promise.all([worker.close(), queue.close()]);
    const stopping = withRowlock.replace("await worker.run", 'worker.on("completed", () => worker.stop());\n$&');
    await execute(stopping, { ...scope, Client, task });
    assert.deepEqual(sent, ["ada", "ada"]);
  });

  it("moves jobs with their due times and options, and leaves those that it cannot move", async (t) => {
    const queue = open(t, Queue, "states");
    const worker = open(t, Worker, "states", null);
    const activate = async (name, options) => {
      await queue.add(name, {}, { timestamp: Date.now() - 10 * DAY, ...options });
      return worker.getNextJob("token");
    };
    const fail = (job) => job.moveToFailed(new Error("no"), "token", false);
    await (await activate("completed")).moveToCompleted(1, "token", false);
    await fail(await activate("failed"));
    await fail(await activate("retrying", { attempts: 3, backoff: { type: "fixed", delay: 2 * DAY } }));
    await (await activate("postponed")).moveToDelayed(Date.now() + 4 * DAY, "token");
    await activate("active");
    await worker.close(true);
    await (await queue.add("extended", {}, { timestamp: Date.now() - 10 * DAY, delay: 11 * DAY })).changeDelay(3 * DAY);
    await queue.add("delayed", {}, { delay: DAY });
    await queue.add("waiting", { to: "ada" }, { attempts: 5, backoff: { type: "exponential", delay: 1000 } });
    await queue.add("prioritized", {}, { priority: 2 });
    await queue.add("endless", {}, { attempts: Number.MAX_SAFE_INTEGER });
    await queue.add("oversized", "x".repeat(2 << 20));
    await queue.upsertJobScheduler("nightly", { pattern: "0 0 1 1 *" }, { name: "scheduled" });
    const children = [{ name: "child", queueName: "states" }];
    await open(t, FlowProducer).add({ name: "parent", queueName: "states", children });

    const warnings = await migrate(queue);
    const days = (moved) => (moved.state === "scheduled" ? Math.round((moved.runAt - Date.now()) / DAY) : 0);
    const tasks = await tasksOf(queue);
    assert.deepEqual(Object.fromEntries(tasks.map((m) => [m.kind, [days(m), m.maxAttempts, m.priority]])), {
      retrying: [2, 2, 5],
      postponed: [4, 1, 5],
      extended: [3, 1, 5],
      delayed: [1, 1, 5],
      waiting: [0, 5, 5],
      prioritized: [0, 1, 3],
      endless: [0, 10_000, 5],
    });
    assert.deepEqual(tasks.find((m) => m.kind === "waiting").payload, { to: "ada" });
    const left = ["active", "child", "failed", "oversized", "parent", "scheduled"];
    assert.deepEqual((await queue.getJobs()).map((job) => job.name).sort(), [...left, "completed"].sort());
    assert.deepEqual(warnings.flatMap((w) => /\((\w+)\) stays/.exec(w)?.[1] ?? []).sort(), left);
  });

  it("moves each job once and in order, wherever it is interrupted", async (t) => {
    const queue = open(t, Queue, "interrupted");
    await queue.addBulk([1, 2, 3].map((n) => ({ name: "mail", data: n, opts: { jobId: `mail-${n}` } })));
    const ran = [];
    const work = () =>
      rowlock.work(
        task("mail", (n) => ran.push(n)),
        { queues: queue.name, concurrency: 1, untilEmpty: true },
      );
    const crash = () => Promise.reject(new Error("interrupted"));

    await assert.rejects(migrate(queue, { enqueue: crash }), /interrupted/);
    await assert.rejects(migrate(queue, { enqueue: (...args) => rowlock.enqueue(...args).then(crash) }), /interrupted/);
    await work(); // the copy finishes while the original still exists
    t.mock.method(Job.prototype, "remove", crash, { times: 1 });
    await assert.rejects(migrate(queue), /interrupted/);
    assert.deepEqual(await migrate(queue), []);
    await queue.add("mail", 4, { jobId: "mail-1" }); // a late producer reuses an ID
    await migrate(queue);
    await work();
    assert.deepEqual([ran, await queue.count()], [[1, 2, 3, 4], 0]);
  });

  it("keeps a forgotten worker from running jobs that it moves", async (t) => {
    const queue = open(t, Queue, "forgotten");
    const worker = open(t, Worker, "forgotten", null);
    await queue.add("mail", {});
    const taken = [];
    const enqueue = async (...args) => {
      taken.push(await worker.getNextJob("token", { block: false }));
      return rowlock.enqueue(...args);
    };
    await migrate(queue, { enqueue });
    assert.deepEqual([taken, (await tasksOf(queue)).length], [[undefined], 1]);
  });
});
