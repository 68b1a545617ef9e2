// Stops an order at every point, and continues it after each documented change is deployed, beside the old code, and rolled back.
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { before, describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { TaskInfo } from "@rowlock/sdk";
import { until } from "./programs.ts";
import { serverForFile } from "./server.ts";
import {
  CHANGES,
  CHARGES,
  type Event,
  handlerOf,
  type Order,
  order,
  POINTS,
  pointInside,
  WAITS,
} from "./step-deploys-handler.ts";

const { server, client } = await serverForFile({ flags: ["--session-ttl", "4s"] });

/** Whether each leg runs the new code. */
const PLANS = {
  deploy: [false, true],
  rollback: [true, false],
  "old beside new": [false, true, false],
  "new beside old": [true, false, true],
};

interface Run extends Order {
  id: string;
  plan: string;
  /** The leg that it has last finished. */
  finished: number;
  calls: Event[];
  /** The names of the recorded steps after each leg. */
  recorded: string[][];
  task?: TaskInfo;
}

const runs = new Map<string, Run>();

function report(event: Event): void {
  const run = runs.get(event.id) as Run;
  if (event.step) run.calls.push(event);
  else run.finished = event.leg;
}

/** Ends the waits that precede each run's stop, until all runs have stopped or completed. */
async function drive(leg: number): Promise<void> {
  const woken = new Set<string>();
  const advance = async (task: TaskInfo): Promise<void> => {
    const run = runs.get(task.id) as Run;
    const wait = WAITS[task.reason as keyof typeof WAITS];
    assert.notEqual(task.state, "dead_letter", task.errors.at(-1)?.message);
    if (!wait || run.finished === leg || woken.has(task.id + wait)) return;
    woken.add(task.id + wait);
    if (pointInside(wait) >= (run.legs[leg]?.stop ?? POINTS)) run.finished = leg;
    else if (wait === "pickup") await client.signal(task.id, wait);
    else await client.reschedule(task.id, { delay: 0 });
  };
  await until(async () => {
    await pause(200); // a list of all tasks is expensive
    const live: TaskInfo[] = [];
    for await (const task of client.list({ queue: "deploys", omitPayload: true })) live.push(task);
    await Promise.all(live.map(advance));
    return live.every(({ id }) => runs.get(id)?.finished === leg);
  });
}

async function noteRecorded(): Promise<void> {
  const note = async (run: Run) => run.recorded.push((await client.steps(run.id)).map((e) => e.name));
  await Promise.all([...runs.values()].map(note));
}

async function runAll(): Promise<void> {
  for (const change of CHANGES) {
    for (const [plan, versions] of Object.entries(PLANS)) {
      const hasCheck = change === "add" && versions[0];
      const names = ["reserve", ...(hasCheck ? ["fraud-check"] : []), "charge", "pack", "ship", "notify"];
      const stops = names.flatMap((name) => [-1, 0, 1].map((offset) => pointInside(name) + offset));
      stops.push(...Object.values(WAITS).map(pointInside));
      const enqueue = async (first: number): Promise<void> => {
        const legs = versions.map((isNew, i) => ({ isNew, stop: i < versions.length - 1 ? first + 4 * i : POINTS }));
        const { id } = await client.enqueue(order, { change, legs });
        runs.set(id, { id, change, legs, plan, finished: -1, calls: [], recorded: [] });
      };
      await Promise.all(stops.map(enqueue));
    }
  }
  const env = { ...process.env, ROWLOCK_URL: server.url };
  const first = fork(new URL("./step-deploys-handler.ts", import.meta.url), { env }).on("message", report);
  await drive(0).finally(() => first.kill("SIGKILL"));
  await once(first, "exit");
  await noteRecorded();
  for (const leg of [1, 2]) {
    const worker = client.worker(handlerOf(leg, report), { concurrency: 64, stopOn: [] });
    void worker.run();
    await drive(leg).finally(() => worker.stop());
    await noteRecorded();
    const snoozed: string[] = [];
    for await (const task of client.list({ queue: "deploys" }))
      if (!Object.hasOwn(WAITS, task.reason ?? "")) snoozed.push(task.id);
    if (snoozed.length > 0) await client.retry(snoozed);
  }
  await Promise.all([...runs.values()].map(async (run) => (run.task = await client.get(run.id))));
}

/** Checks the runs that pass a test, of which there must be some. */
function each(test: (run: Run) => boolean, check: (run: Run, called: string[], what: string) => void): void {
  const selected = [...runs.values()].filter(test);
  assert.notEqual(selected.length, 0);
  for (const run of selected) {
    const called = run.calls.map((call) => call.step ?? "");
    check(run, called, `${run.plan} of ${run.change} at point ${run.legs[0]?.stop}, which called ${called}`);
  }
}

const had = (run: Run, name: string): boolean => run.recorded[0]?.includes(name) === true;

describe("an order whose handler changes", { timeout: 300_000 }, () => {
  before(runAll);

  it("completes with its receipt, and repeats no recorded step", () =>
    each(Boolean, ({ task, calls, recorded }, _, what) => {
      assert.deepEqual(
        [task?.state, calls.findLast((call) => call.step === "notify")?.given],
        ["completed", "ch_1"],
        what,
      );
      const repeated = calls.filter(({ leg, step = "" }) => recorded[leg - 1]?.includes(step));
      assert.deepEqual(repeated, [], what);
      assert.equal(new Set(calls.map(({ leg, step }) => `${leg} ${step}`)).size, calls.length, what);
    }));

  it("gives each step one idempotency key, and all charges the same", () =>
    each(Boolean, ({ id, calls }, _, what) => {
      const want = calls.map(({ step = "" }) => `${id}/${CHARGES.includes(step) ? "charge" : step}`);
      assert.deepEqual(
        calls.map((call) => call.key),
        want,
        what,
      );
    }));

  it("takes the new path after a deploy only if it has not passed the change", () =>
    each(
      (run) => run.plan === "deploy",
      (run, called, what) => {
        const added = { add: "fraud-check", rename: "payment", retype: "charge-v2" };
        if (run.change === "remove") assert.equal(run.recorded[1]?.includes("pack"), had(run, "pack"), what);
        else assert.equal(called.includes(added[run.change]), !had(run, "charge"), what);
        assert.deepEqual(run.task?.missedSteps, [], what);
      },
    ));

  describe("takes the old path on old code, which does not know the marker:", () => {
    const rolledBack = (change: string, name: string) => (run: Run) =>
      run.plan === "rollback" && run.change === change && had(run, name);

    it("it reports an added step as missed", () =>
      each(rolledBack("add", "fraud-check"), ({ task }, _, what) =>
        assert.deepEqual(task?.missedSteps, ["fraud-check"], what),
      ));

    it("it runs a removed step late", () =>
      each(rolledBack("remove", "ship"), (_, called, what) =>
        assert.ok(called.indexOf("pack") > called.indexOf("ship"), what),
      ));

    for (const [change, name] of Object.entries({ rename: "payment", retype: "charge-v2" })) {
      it(`it charges again after ${name}, and reports that step as missed`, () =>
        each(rolledBack(change, name), ({ task }, called, what) =>
          assert.deepEqual([called.includes("charge"), task?.missedSteps], [true, [name]], what),
        ));
    }
  });
});
