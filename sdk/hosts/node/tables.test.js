// Checks each row of the tables in docs/guides/bullmq.md, first with BullMQ and then with Rowlock.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client, Permanent, Snooze, sandboxed, schedule, task } from "@rowlock/sdk";
import { DelayedError, FlowProducer, Queue, QueueEvents, UnrecoverableError, Worker } from "bullmq";
import { scratch, startRedis, startRowlock } from "./support.js";

process.env.TZ = "Asia/Tokyo";
const HOUR = 3_600_000;
const addrs = await startRowlock();
const rowlock = new Client({ addrs, logger: null });
const connection = await startRedis();
const same = assert.deepEqual;
const crash = join(scratch, "crash.cjs");
writeFileSync(crash, "module.exports = () => process.exit(1);");

class CardError extends Error {}
const throwing = (error) => async () => {
  throw error;
};
const decline = throwing(new CardError("declined"));
const untilStopped = (_, t) => once(t.signal, "abort").then(() => t.signal.throwIfAborted());
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

async function all(iterable) {
  const items = [];
  for await (const item of iterable) items.push(item);
  return items;
}

/** Returns a queue of the same name in both systems, with functions whose workers end with the test. */
function fixture(t, name) {
  const open = (instance) => {
    t.after(() => instance.close(true));
    return instance.on("error", () => {}); // a stalled job's lost lock
  };
  const until = async (condition) => {
    while (!(await condition())) await pause(20, undefined, { signal: t.signal });
  };
  const queue = open(new Queue(name, { connection }));
  const type = task("job", { queue: name });
  const bullWorker = (processor, options) => open(new Worker(name, processor, { connection, ...options }));
  return {
    name,
    open,
    until,
    queue,
    type,
    bullWorker,
    add: (options, data = {}) => queue.add("job", data, options),
    take: (options) => bullWorker(null, options).getNextJob("token", { block: false }),
    async reach(job, state) {
      await until(async () => (await job.getState()) === state);
      return queue.getJob(job.id);
    },
    enqueue: (options, payload) => rowlock.enqueue(type, payload, options),
    isHeldBy: (receipt, code) =>
      until(async () => (await rowlock.explain(receipt)).reasons.some((r) => code.test(r.code))),
    work(handler, options) {
      const handled = typeof handler === "function" ? task("job", handler) : handler;
      const worker = rowlock.worker(handled, { queues: name, gracePeriod: 0, ...options });
      void worker.run();
      t.after(() => worker.stop());
      return worker;
    },
  };
}

/** Returns a failed job and a dead letter. */
async function failBoth({ add, bullWorker, reach, enqueue, work }) {
  bullWorker(decline);
  work(decline);
  return [await reach(await add(), "failed"), await rowlock.wait(await enqueue({ maxAttempts: 1 }))];
}

/** Returns the delay before the first retry in each system. */
async function firstBackoffs({ add, take, queue, enqueue, work }, theirs, ours) {
  const { id } = await add({ attempts: 2, backoff: theirs });
  await (await take()).moveToFailed(new Error("no"), "token", false);
  const receipt = await enqueue({ backoff: ours });
  await once(work(decline), "failed");
  const { runAt, errors } = await rowlock.get(receipt);
  return [(await queue.getJob(id)).delay, runAt - errors[0].at];
}

/** Runs a parent with one child in each system. */
async function flows({ name, open, type, bullWorker, work }, child) {
  const flow = await open(new FlowProducer({ connection })).add({
    name: "parent",
    queueName: name,
    children: [{ name: "child", queueName: name }],
  });
  bullWorker((job) => (job.name === "child" ? child() : job.getChildrenValues()));
  const { taskIds } = await rowlock.workflows.enqueue(name, {
    child: type.of("child", { maxAttempts: 1 }),
    parent: type.of("parent", { after: ["child"] }),
  });
  work((role, t) => (role === "child" ? child() : t.parents.map((p) => [p.ref, p.result])));
  return { flow, parent: await rowlock.wait(taskIds.parent) };
}

/** By the first cell of the row, without backticks. */
const rows = {
  async "Attempts by default"({ add, bullWorker, reach, enqueue }) {
    bullWorker(decline);
    same((await reach(await add(), "failed")).attemptsMade, 1);
    same((await rowlock.get(await enqueue())).maxAttempts, 25);
  },
  async Priority({ add, take, enqueue, work }) {
    for (const priority of [5, 1, 9]) await Promise.all([add({ priority }), enqueue({ priority })]);
    same((await take()).priority, 1);
    same(
      (
        await once(
          work(() => {}, { concurrency: 1 }),
          "active",
        )
      )[0].priority,
      9,
    );
  },
  async "Concurrency by default"({ bullWorker, enqueue, work, until }) {
    same(bullWorker(null).concurrency, 1);
    for (let i = 0; i < 17; i++) await enqueue();
    const worker = work(untilStopped);
    await until(() => worker.stats.running >= 16);
    same(worker.stats.running, 16);
  },
  async "Worker start and stop"({ add, bullWorker, reach, work }) {
    const before = process.listenerCount("SIGTERM");
    bullWorker(async () => {});
    await reach(await add(), "completed");
    same(process.listenerCount("SIGTERM"), before);
    await work(() => {}).ready;
    assert.ok(process.listenerCount("SIGTERM") > before);
  },
  async Payloads({ add, take, enqueue }) {
    const at = new Date(7);
    await add({}, { at, map: new Map([[1, 2]]) });
    same((await take()).data, { at: at.toISOString(), map: {} });
    same((await rowlock.get(await enqueue({}, { at }))).payload, { at });
    await assert.rejects(enqueue({}, new Map([[1, 2]])), { code: "invalid" });
  },
  async "Duplicate jobId"({ add, queue, enqueue, work }) {
    for (const n of [1, 2]) await add({ jobId: "a" }, n);
    same(
      (await queue.getJobs()).map((job) => job.data),
      [1],
    );
    const first = await enqueue({ unique: "a" });
    await assert.rejects(enqueue({ unique: "a" }), { code: "conflict" });
    work(() => {});
    await rowlock.wait(first);
    same((await enqueue({ unique: "a" })).existing, false);
  },
  async "A blocked event loop"({ add, take, bullWorker, reach, enqueue, work }) {
    const job = await add();
    await take({ lockDuration: 1_000 });
    work(() => block(15_000)); // longer than the session's TTL
    const { state, workerDeaths } = await rowlock.wait(await enqueue());
    same([state, workerDeaths], ["completed", 0]);
    bullWorker(async () => {}, { stalledInterval: 100 });
    same((await reach(job, "completed")).attemptsStarted, 2);
  },
  async Results({ add, bullWorker, reach, enqueue, work }) {
    const large = async () => "x".repeat(2 << 20);
    bullWorker(large);
    same((await reach(await add(), "completed")).returnvalue.length, 2 << 20);
    work(large);
    await assert.rejects(rowlock.result(await enqueue()), /result was refused/);
  },
  async "queue.addBulk(jobs)"({ name, queue, type }) {
    await queue.addBulk([{ name: "a" }, { name: "b" }]);
    same(await queue.count(), 2);
    await assert.rejects(rowlock.enqueueMany([type.of(1), type.of(2, { priority: 10 })]), { name: "PartialError" });
    same((await rowlock.queues.get(name)).pending, 1);
  },
  async defaultJobOptions({ name, open, add }) {
    const configured = open(new Queue(name, { connection, defaultJobOptions: { attempts: 3 } }));
    same([(await configured.add("any", {})).opts.attempts, (await add()).opts.attempts], [3, 0]);
    await rowlock.queues.set(name, { maxAttempts: 7 });
    for (const [what, attempts] of [
      [task("job", { maxAttempts: 3 }), 3],
      ["job", 7],
    ])
      same((await rowlock.get(await rowlock.enqueue(what, null, { queue: name }))).maxAttempts, attempts);
  },
  async delay({ add, bullWorker, reach, enqueue }) {
    bullWorker(async () => {});
    await reach(await add({ delay: -HOUR }), "completed");
    same(await (await add({ delay: HOUR })).getState(), "delayed");
    same(await (await enqueue({ delay: -HOUR })).state(), "pending");
    same(await (await enqueue({ delay: HOUR })).state(), "scheduled");
  },
  async 'backoff: { type: "fixed", delay }'(f) {
    same(await firstBackoffs(f, { type: "fixed", delay: 4 * HOUR }, { delays: [4 * HOUR] }), [4 * HOUR, 4 * HOUR]);
  },
  async 'backoff: { type: "exponential", delay }'(f) {
    const [theirs, ours] = await firstBackoffs(f, { type: "exponential", delay: 4 * HOUR }, { initial: 4 * HOUR });
    same(theirs, 4 * HOUR);
    assert.ok(ours >= 2 * HOUR && ours <= 4 * HOUR, `${ours} ms`);
  },
  async "deduplication: { id, ttl }"({ add, bullWorker, reach, enqueue, work }) {
    bullWorker(async ({ data }) => assert.ok(data));
    work((data) => assert.ok(data));
    for (const [ttl, succeeds] of [
      [HOUR, true],
      [HOUR, false],
      [undefined, true],
      [undefined, false],
    ]) {
      const id = `${ttl}-${succeeds}`;
      const theirs = () => add({ deduplication: { id, ttl } }, succeeds);
      const job = await reach(await theirs(), succeeds ? "completed" : "failed");
      const ours = () => enqueue({ unique: id, uniqueMode: "return", uniqueFor: ttl, maxAttempts: 1 }, succeeds);
      await rowlock.wait(await ours());
      same([id, (await theirs()).id === job.id, (await ours()).existing], [id, !!ttl, !!ttl]);
    }
  },
  async removeOnComplete({ name, add, bullWorker, reach, enqueue, work, until }) {
    bullWorker(async () => {});
    const kept = await reach(await add(), "completed");
    await reach(await add({ removeOnComplete: true }), "unknown");
    same(await kept.getState(), "completed");
    work((succeeds) => assert.ok(succeeds));
    const dead = await rowlock.wait(await enqueue({ maxAttempts: 1 }, false));
    const done = await rowlock.wait(await enqueue({}, true));
    await rowlock.queues.set(name, { retention: "1s" });
    await until(() =>
      rowlock.get(done.id).then(
        () => false,
        (e) => e.code === "not_found",
      ),
    );
    same((await rowlock.get(dead.id)).state, "dead_letter");
  },
  async "limiter: { max, duration }"({ name, add, take, enqueue, work, isHeldBy }) {
    for (const starts of [true, true, false]) {
      await add();
      same(Boolean(await take({ limiter: { max: 2, duration: HOUR } })), starts);
    }
    await rowlock.queues.set(name, { rate: { tasks: 2, per: HOUR, burst: 1 } });
    work(() => {});
    await rowlock.wait(await enqueue());
    await isHeldBy(await enqueue(), /rate/);
  },
  async "setGlobalConcurrency(n)"({ name, queue, add, take, enqueue, work, isHeldBy }) {
    await queue.setGlobalConcurrency(1);
    await Promise.all([add(), add()]);
    same([await take(), await take()].map(Boolean), [true, false]);
    await rowlock.queues.set(name, { maxRunning: 1 });
    await Promise.all([once(work(untilStopped), "active"), enqueue()]);
    await isHeldBy(await enqueue(), /queue_limit/);
  },
  async "upsertJobScheduler, repeat"({ name, queue, type, take, until }) {
    await queue.upsertJobScheduler("often", { pattern: "* * * * * *" });
    const often = (overlap) => schedule(`${overlap}`, "* * * * * *", type.of(`${overlap}`), { overlap });
    await rowlock.schedules.sync([often(undefined), often("allow")]);
    const count = async (overlap) =>
      (await all(rowlock.list({ queue: name }))).filter((t) => t.payload === `${overlap}`).length;
    await until(async () => (await count("allow")) >= 3 && (await count(undefined)) >= 1);
    same([await queue.count(), await count(undefined)], [1, 1]);
    await rowlock.schedules.delete("allow");
    await until(take);
    await until(take); // while the first is active

    await queue.upsertJobScheduler("daily", { pattern: "0 3 * * *" });
    same(new Date((await queue.getJobScheduler("daily")).next).getHours(), 3);
    await rowlock.schedules.sync([schedule("daily", "0 3 * * *", type.of())]);
    same((await rowlock.schedules.get("daily")).nextAt.getUTCHours(), 3);
  },
  async "repeat: { every: 90_000 }"({ name, queue, take, type }) {
    await queue.upsertJobScheduler(name, { every: 90_000 });
    assert.ok(await take());
    await rowlock.schedules.sync([schedule(name, "@every 90s", type.of())]);
    same((await rowlock.schedules.get(name)).nextAt % 90_000, 0);
  },
  async FlowProducer(f) {
    const { flow, parent } = await flows(f, decline);
    await f.reach(flow.children[0].job, "failed");
    same([await flow.job.getState(), parent.state], ["waiting-children", "dead_letter"]);
  },
  async "job.getChildrenValues()"(f) {
    const { flow, parent } = await flows(f, async () => 7);
    same((await f.reach(flow.job, "completed")).returnvalue, { [f.queue.toKey(flow.children[0].job.id)]: 7 });
    same(parent.result, [["child", 7]]);
  },
  async "Sandboxed processor"({ add, bullWorker, reach, enqueue, work, type }) {
    // The test runner passes --inspect-publish-uid, whose value BullMQ would replace with a port.
    bullWorker(crash, { workerForkOptions: { execArgv: [] } });
    same((await reach(await add(), "failed")).attemptsStarted, 1);
    work(sandboxed(type, crash));
    same((await rowlock.wait(await enqueue({ maxAttempts: 1 }))).workerDeaths, 3);
  },
  async UnrecoverableError({ add, bullWorker, reach, enqueue, work }) {
    const fail = (cause, wraps) => Promise.reject(wraps ? new Error("outer", { cause }) : cause);
    bullWorker(({ data }) => fail(new UnrecoverableError("no"), data));
    work((data) => fail(new Permanent("no"), data));
    for (const wraps of [false, true]) {
      same((await reach(await add({ attempts: 2 }, wraps), "failed")).attemptsMade, wraps ? 2 : 1);
      same((await rowlock.wait(await enqueue({ maxAttempts: 2 }, wraps))).attempt, 1);
    }
  },
  async "moveToDelayed(time) and DelayedError"({ add, bullWorker, reach, enqueue, work }) {
    const times = () => [Date.now() - HOUR, Date.now() + HOUR];
    const [theirs, ours] = [times(), times()];
    await add();
    const job = await new Promise((resolve) =>
      bullWorker(async (job, token) => {
        await job.moveToDelayed(theirs.shift(), token);
        if (theirs.length === 0) resolve(job);
        throw new DelayedError();
      }),
    );
    same((await reach(job, "delayed")).attemptsMade, 0);
    const receipt = await enqueue({ maxAttempts: 1 });
    const worker = work(() => Promise.reject(new Snooze(ours.shift() - Date.now())));
    await new Promise((resolve) => worker.on("snoozed", (_, delay) => delay > 0 && resolve()));
    const { state, retryCount } = await rowlock.get(receipt);
    same([state, retryCount], ["scheduled", 0]);
  },
  async "job.updateProgress, job.log"({ queue, add, enqueue, work, until }) {
    const job = await add();
    await Promise.all([job.updateProgress({ rows: 7 }), job.log("hello")]);
    same([(await queue.getJob(job.id)).progress, (await queue.getJobLogs(job.id)).logs], [{ rows: 7 }, ["hello"]]);
    const [[t]] = await Promise.all([once(work(untilStopped), "active"), enqueue()]);
    assert.throws(() => t.progress({ rows: 7 }), { code: "invalid" });
    t.progress(700);
    t.log.info("hello");
    await until(async () => (await rowlock.get(t.id)).progress?.percent === 100);
    await until(async () => (await all(rowlock.output(t.id)))[0]?.text === "hello\n");
  },
  async "maxStalledCount: n"({ add, bullWorker, reach, enqueue, work, type }) {
    let starts = 0;
    const options = { concurrency: 3, lockDuration: 3_000, stalledInterval: 100, skipLockRenewal: true };
    const { maxStalledCount } = bullWorker(() => new Promise(() => starts++), options).opts;
    await reach(await add(), "failed");
    work(sandboxed(type, crash));
    same([starts, (await rowlock.wait(await enqueue({ maxWorkerDeaths: maxStalledCount + 1 }))).workerDeaths], [2, 2]);
  },
  async "queue.getJob(id), job.getState()"({ queue, add, enqueue }) {
    same([await (await add()).getState(), await queue.getJob("99999")], ["waiting", undefined]);
    same(await rowlock.receipt((await enqueue()).id).state(), "pending");
    await assert.rejects(rowlock.get("0000000099999"), { code: "not_found" });
  },
  async "job.waitUntilFinished"({ name, open, add, bullWorker, enqueue, work }) {
    bullWorker(decline);
    const events = open(new QueueEvents(name, { connection, lastEventId: "0" }));
    await assert.rejects((await add()).waitUntilFinished(events), { constructor: Error, message: "declined" });
    work(decline, { recordErrorTypes: true });
    await assert.rejects(rowlock.result(await enqueue({ maxAttempts: 1 })), {
      code: "task_failed",
      errorType: "CardError",
      message: /^task .*declined/,
    });
  },
  async QueueEvents({ name, open, add, bullWorker, enqueue, work }) {
    await Promise.all([add(), enqueue()]);
    bullWorker(async () => "receipt");
    same(
      (await once(open(new QueueEvents(name, { connection, lastEventId: "0" })), "completed"))[0].returnvalue,
      "receipt",
    );
    work(() => "receipt");
    const events = rowlock.watch({ queue: name, states: ["completed"], after: "oldest" });
    const { value } = await events.next();
    await events.return();
    same([value.result, (await rowlock.get(value.taskId)).result], [undefined, "receipt"]);
  },
  async "queue.getFailed(), job.retry()"({ name, queue, add, bullWorker, reach, enqueue, work }) {
    bullWorker(decline);
    let runs = 0;
    work(() => decline(runs++));
    for (const n of [1, 2]) {
      await reach(await add({ attempts: 2 }, n), "failed");
      await rowlock.wait(await enqueue({ maxAttempts: 2, backoff: { delays: [1] } }, n));
    }
    const [job] = await queue.getFailed();
    await job.retry();
    same([job.data, (await reach(job, "failed")).attemptsMade], [2, 3]);
    const [dead] = await all(rowlock.list({ queue: name, states: ["dead_letter"] }));
    runs = 0;
    const [, refused] = await rowlock.retry([dead.id, "0000000099999"]);
    await rowlock.wait(dead.id);
    same([dead.payload, runs, refused.error.code], [1, 2, "not_found"]);
  },
  async "job.data"({ add, bullWorker, enqueue, work }) {
    const [[job]] = await Promise.all([once(bullWorker(decline), "failed"), add({}, { n: 7 })]);
    const [[t]] = await Promise.all([once(work(decline), "failed"), enqueue({}, { n: 7 })]);
    same([t.payload, (await rowlock.get(t.id)).payload], [undefined, job.data]);
  },
  async "job.name, failedReason, processedOn, finishedOn"(f) {
    const [job, dead] = await failBoth(f);
    same([dead.kind, dead.errors.at(-1).message], [job.name, job.failedReason]);
    assert.ok([job.processedOn, job.finishedOn].every(Number.isInteger));
    assert.ok([dead.startedAt, dead.finishedAt].every((time) => time instanceof Date));
  },
  async 'worker.on("failed")'({ name, add, take, bullWorker, enqueue, work }) {
    await add();
    await take({ lockDuration: 100, skipStalledCheck: true });
    const [, error] = await once(bullWorker(decline, { stalledInterval: 100, maxStalledCount: 0 }), "failed");
    assert.match(error.message, /stalled/);
    const { id } = await enqueue({ maxWorkerDeaths: 1 });
    const program = `const { Client, task } = require("@rowlock/sdk");
      new Client({ addrs: "${addrs}" }).work(task("job", { queue: "${name}" }, () => process.kill(process.pid, "SIGKILL")));`;
    await once(spawn(process.execPath, ["-e", program], { stdio: "ignore" }), "exit");
    const failed = [];
    const survivor = work(decline).on("failed", (t) => failed.push(t.id));
    same((await rowlock.wait(id)).reason, "poison");
    await survivor.stop();
    same(failed, []);
  },
  async "queue.getJobCounts(), isPaused()"({ name, queue, add, enqueue }) {
    same((await queue.getJobCounts()).waiting, 0);
    await assert.rejects(rowlock.queues.get(name), { code: "not_found" });
    for (const delay of [0, HOUR, HOUR]) await Promise.all([add({ delay }), enqueue({ delay })]);
    const [theirs, ours] = [await queue.getJobCounts(), await rowlock.queues.get(name)];
    same(
      [ours.pending, ours.scheduled, ours.running, ours.deadLetter, ours.completedTotal, ours.paused],
      [theirs.waiting, theirs.delayed, theirs.active, theirs.failed, theirs.completed, await queue.isPaused()],
    );
  },
  async 'removeOnFail, queue.clean(age, 0, "failed")'(f) {
    const [job, { id }] = await failBoth(f);
    same(await f.queue.clean(0, 0, "failed"), [job.id]);
    await f.enqueue({ delay: HOUR });
    await assert.rejects(rowlock.queues.purge(f.name, { states: ["dead_letter"] }), { code: "invalid" });
    same((await rowlock.get(id)).state, "dead_letter");
    const operation = await rowlock.operations.start("delete", { queue: f.name, states: ["dead_letter"] });
    await rowlock.operations.wait(operation.id);
    const { deadLetter, scheduled } = await rowlock.queues.get(f.name);
    same([deadLetter, scheduled], [0, 1]);
  },
  async "queue.pause()"({ name, queue, add, take, enqueue, work, isHeldBy }) {
    await queue.pause();
    await add();
    same(await take(), undefined);
    await rowlock.queues.pause(name);
    await work(() => {}).ready;
    await isHeldBy(await enqueue(), /paused/);
  },
  async "queue.drain(true)"({ name, queue, add, enqueue }) {
    await queue.drain();
    await assert.rejects(rowlock.queues.purge(name), { code: "not_found" });
    for (const delay of [0, HOUR]) await Promise.all([add({ delay }), enqueue({ delay })]);
    await queue.drain();
    same(await queue.count(), 1);
    await queue.drain(true);
    same(await queue.count(), 0);
    await rowlock.queues.drain(name);
    await assert.rejects(enqueue(), { code: "draining" });
    same(await rowlock.queues.purge(name), 2);
  },
  async "worker.close()"({ add, bullWorker, enqueue, work }) {
    let finish;
    const gate = new Promise((resolve) => (finish = resolve));
    const theirs = bullWorker(() => gate);
    const [job] = await Promise.all([add(), once(theirs, "active")]);
    const begin = async (handler, gracePeriod) => {
      const worker = work(handler, { gracePeriod });
      const [receipt] = await Promise.all([enqueue({ maxAttempts: 1 }), once(worker, "active")]);
      return { receipt, stopped: worker.stop() };
    };
    const closed = theirs.close();
    const patient = await begin(() => gate, "1h");
    const usual = await begin(untilStopped, undefined);
    same(await Promise.race([closed, patient.stopped, usual.stopped.then(() => "usual")]), "usual");
    finish();
    await Promise.all([closed, patient.stopped]);
    same(
      [await job.getState(), await patient.receipt.state(), await usual.receipt.state()],
      ["completed", "completed", "pending"],
    );
  },
};

it("checks every row", () => {
  const guide = readFileSync(process.env.BULLMQ_GUIDE, "utf8").replaceAll("`", "");
  const cells = [...guide.matchAll(/^\| ([^|]+) \|.*\n(?!\|-)/gm)].map((m) => m[1]);
  same(Object.keys(rows), cells);
});

for (const [i, [row, check]] of Object.entries(rows).entries())
  it(row, { timeout: 120_000 }, (t) => check(fixture(t, `row-${i}`)));
