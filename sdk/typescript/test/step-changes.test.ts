// What a run does when its handler's code changes, or an operator repairs a failing step. step-deploys.test.ts has the guide's changes.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import {
  type Client,
  type Codec,
  handle,
  keyringOf,
  Permanent,
  RowlockError,
  sandboxed,
  steps,
  task,
  type WorkerConfig,
} from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { buildRelease } from "./release.ts";
import { serverForFile } from "./server.ts";
import listed, { type } from "./step-changes-handler.ts";

const { server, client } = await serverForFile();
const DAY = 86_400_000;
const nothing = (): void => {};
const down = (): never => assert.fail("down");

/** Enqueues a task in a test client. `deploy` runs it with a handler until it waits or ends. */
async function begin(codec?: Codec) {
  const warnings: string[] = [];
  const double = new TestClient({ codec, logger: { info: nothing, warn: (line) => void warnings.push(line) } });
  const job = task("job", { backoff: { delays: ["1h"] } });
  const { id } = await double.enqueue(job);
  const deploy = async (handler: () => Promise<unknown>) => {
    await double.run(handle(job, handler));
    const info = await double.get(id);
    double.advance("1d");
    return info;
  };
  const stored = async (name: string) => (await double.steps(id)).find((e) => e.name === name)?.value;
  return { double, id, deploy, stored, warnings };
}

/** Runs a worker on a queue until its one task is in a state or waits for a reason. */
async function workUntil(
  own: Client,
  tasks: Parameters<Client["worker"]>[0],
  id: string,
  status: string,
  config: WorkerConfig = {},
) {
  const worker = own.worker(tasks, { queues: (await client.get(id)).queue, stopOn: [], maxTasks: 1, ...config });
  await worker.run();
  const info = await own.get(id);
  assert.ok([info.state, info.reason].includes(status), `got ${info.state} (${info.reason}), want ${status}`);
  return info;
}

describe("patched", { timeout: 60_000 }, () => {
  it("is false before recorded work and true after it, in every later attempt too", async () => {
    const { deploy, stored } = await begin();
    await deploy(() => steps.run("a", nothing).then(() => steps.sleep("one", "1h")));
    const answers: boolean[][] = [];
    const changed = async () => {
      const early = await Promise.all([steps.patched("early"), steps.patched("early")]);
      await steps.run("a", nothing);
      await steps.sleep("one", "1h");
      answers.push([...early, await steps.patched("early"), await steps.patched("late")]);
      await steps.sleep("two", "1h");
    };
    await deploy(changed);
    assert.equal((await deploy(changed)).state, "completed");
    assert.deepEqual(answers, Array(2).fill([false, false, false, true]));
    assert.deepEqual([await stored("early (patch)"), await stored("late (patch)")], [false, true]);
  });

  it("ignores signals and messages that have arrived early", async () => {
    const job = task("job", () => steps.patched("new"));
    assert.equal((await runTask(job, undefined, { signals: { go: 1 }, messages: { inbox: [1] } })).result, true);
  });

  it("is decided again in each iteration of a loop that forgets it", async () => {
    const { deploy } = await begin();
    const answers: unknown[] = [];
    const loop = (isNew: boolean) => async () => {
      const page = await steps.checkpoint("page", 0);
      while (page.value < 2) {
        const answer = isNew && (await steps.patched("page/new"));
        await steps.sleep("page/rest", "1h");
        answers.push(answer);
        await page.save(page.value + 1, { forget: "page/" });
      }
    };
    for (const isNew of [false, true, true]) await deploy(loop(isNew));
    assert.deepEqual(answers, [false, true]);
  });

  it("does not change the winner of a recorded race, even if its marker is slow", async () => {
    const delay = (subject: string, data: Uint8Array) => (subject.endsWith("(patch)") ? pause(30, data) : data);
    const { deploy } = await begin({ encode: delay, decode: delay });
    const winners: string[] = [];
    const race = (isNew: boolean) => async () => {
      const fast = async () => {
        if (isNew) await steps.patched("new");
        return steps.run("fast", () => "fast");
      };
      const slow = () => until(() => winners.length > 0).then(() => "slow");
      const both = [steps.run("slow", slow), fast()];
      winners.push(await Promise.race(both));
      await Promise.all(both);
      for (const name of ["one", "two"]) await steps.sleep(name, "1h");
    };
    for (const isNew of [false, true, true]) await deploy(race(isNew));
    assert.deepEqual(winners, ["fast", "fast", "fast"]);
  });

  it("refuses a bad name, and a step that has its marker's name", async () => {
    const handlers = [
      () => steps.patched(""),
      () => steps.patched("x".repeat(249)),
      () => steps.run("x (patch)", () => 1).then(() => steps.patched("x")),
      () => steps.run("x", nothing, { keyName: "" }),
    ];
    for (const handler of handlers)
      assert.equal((await runTask(task("job", handler as () => unknown))).outcome, "permanent", String(handler));
  });
});

describe("keyName", () => {
  it("gives a step or a candidate the key of the old name, in the old name's iteration", async () => {
    const job = task("job", async () => {
      const page = await steps.checkpoint("page", 0);
      await steps.run("page/old", nothing);
      await page.save(1, { forget: "page/" });
      const options = { keyName: "page/old" };
      const keys = await steps.all([steps.candidate("other", String, options)]);
      return [await steps.run("new", String, options), ...keys];
    });
    assert.deepEqual((await runTask(job)).result, Array(2).fill("0000000000001.1/page/old"));
  });
});

describe("now", { timeout: 60_000 }, () => {
  it("follows the clock of a test that skips sleeps", async () => {
    let mails = 0;
    const trial = task("trial", async () => {
      const end = Number(await steps.now()) + 3 * DAY;
      for (let day = 0; day < 50 && Number(await steps.now(`now/${day}`)) < end; day++) {
        await steps.run(`mail/${day}`, () => mails++);
        await steps.sleep(`night/${day}`, "1d");
      }
      await steps.sleepUntil("grace", new Date(end + DAY));
      return Math.round((Number(await steps.now("last")) - end) / DAY);
    });
    assert.deepEqual([(await runTask(trial)).result, mails], [1, 3]);
  });

  it("is the server's time, and the same after a finished task is retried", async (t) => {
    const seen: Date[] = [];
    const job = task("job", { queue: "now" }, async () => {
      const fake = t.mock.method(Date, "now", () => 0);
      seen.push(await steps.now().finally(() => fake.mock.restore()));
      await steps.wait("go");
    });
    const { id } = await client.enqueue(job);
    await workUntil(client, job, id, "waiting_for_signal");
    await client.cancel(id);
    const newId = (await client.retry(id))[0]?.newId ?? "";
    await client.signal(newId, "go");
    await workUntil(client, job, newId, "completed");
    assert.deepEqual(seen, Array(2).fill((await client.steps(id))[0]?.finishedAt));
  });
});

describe("missed steps", { timeout: 60_000 }, () => {
  const sandbox = sandboxed(type, new URL("./step-changes-handler.ts", import.meta.url));
  const many = Array.from({ length: 12 }, (_, i) => `old${i}`);

  for (const [queue, handler] of Object.entries({ process: listed, sandbox })) {
    it(`are named by the worker and by explain: ${queue}`, async (t) => {
      const log: string[] = [];
      const own = server.client({ logger: { info: nothing, warn: (line) => log.push(line) } });
      t.after(() => own.close());
      const middleware = [
        async (_: unknown, __: unknown, next: () => unknown) => steps.run("outer", nothing).then(next),
      ];
      const { id } = await client.enqueue(type, [...many, "wait"], { queue });
      assert.deepEqual((await workUntil(own, handler, id, "waiting_for_signal", { middleware })).missedSteps, []);
      await client.signal(id, "go");
      await client.correct([{ id, payload: [] }]);
      assert.deepEqual((await workUntil(own, handler, id, "completed", { middleware })).missedSteps, many.slice(0, 10));
      assert.match(JSON.stringify((await client.explain(id)).reasons), /old0/);
      const warnings = log.filter((line) => line.includes("not reached"));
      assert.equal(warnings.length, 1, log.join("\n"));
      assert.match(warnings.join(), /"old0", .*"old9" \(12 in total\)/);
    });
  }

  it("are reported at a suspension, and by a handler that no longer uses steps", async () => {
    const { deploy, warnings } = await begin();
    await deploy(() => steps.run("old", nothing).then(() => steps.sleep("one", "1h")));
    assert.deepEqual((await deploy(() => steps.sleep("two", "1h"))).missedSteps, ["old"]);
    assert.deepEqual((await deploy(async () => {})).missedSteps, ["old"]);
    assert.equal(warnings.filter((line) => line.includes('"old"')).length, 2);
  });

  it("are not reported for unchanged code", async () => {
    const job = task("job", async () => {
      await steps.patched("new");
      await steps.first("race", [
        steps.candidate("winner", nothing),
        steps.candidate("loser", down),
        steps.timer("t", "1d"),
      ]);
      await steps.run("declined", down, { maxAttempts: 2 }).catch(() => steps.run("refund", nothing));
      const page = await steps.checkpoint("page", 0);
      while (page.value < 3) {
        await steps.run(`page/${page.value}`, nothing);
        await steps.sleep(`rest/${page.value}`, "1h");
        await page.save(page.value + 1);
      }
    });
    const { outcome, log } = await runTask(job);
    assert.deepEqual([outcome, log.filter(({ message }) => message.includes("not reached"))], ["completed", []]);
  });
});

describe("a replayed checkpoint", { timeout: 60_000 }, () => {
  const shipping = (added: () => Promise<unknown>) => async () => {
    const status = await steps.checkpoint("status", "new");
    for (const value of ["paid", "paid", "paid", "packing"]) await status.save(value);
    await steps.run("pack", nothing);
    await added();
    await status.save("shipping");
    await steps.sleep("transit", "1h");
    await status.save("delivered");
  };

  it("does not go back while an added step runs, fails or sleeps", async () => {
    const { deploy, stored } = await begin();
    await deploy(shipping(async () => {}));
    const seen: unknown[] = [];
    const changed = shipping(async () => {
      await steps.run("label", async () => assert.ok(seen.push(await stored("status")) > 1));
      await steps.sleep("dry", "1h");
    });
    for (let i = 0; i < 3; i++) {
      await deploy(changed);
      seen.push(await stored("status"));
    }
    assert.deepEqual(seen, [...Array(4).fill("shipping"), "delivered"]);
  });

  for (const saves of [["working"], ["starting", "working"]]) {
    it(`shows the status of each attempt that saves ${saves.join(" and ")}`, async () => {
      for (const own of [client, new TestClient()]) {
        const shown: unknown[] = [];
        const job = task("job", { queue: "statuses", maxAttempts: 6, backoff: { delays: ["1h"] } }, async () => {
          const status = await steps.checkpoint("status", "");
          for (const value of saves) await status.save(`${value} ${shown.length + 1}`);
          await steps.run("work", async () => {
            shown.push((await own.steps(id)).find((e) => e.name === "status")?.value);
            if (shown.length <= 5) down();
          });
        });
        const { id } = await own.enqueue(job);
        for (let attempt = 1; attempt <= 6; attempt++) {
          if (attempt > 1) await own.retry([id]);
          await own.work(job, { maxTasks: 1, stopOn: [] });
        }
        assert.deepEqual(
          shown,
          [1, 2, 3, 4, 5, 6].map((n) => `working ${n}`),
        );
      }
    });
  }

  it("does not go back after a run that has read it first", async () => {
    const { deploy, stored } = await begin();
    const resumes = async () => {
      const status = await steps.checkpoint("status", "new");
      await status.save(status.value === "new" ? "packing" : "shipping");
      await steps.sleep(status.value, "1h");
    };
    await deploy(resumes);
    await deploy(resumes);
    await deploy(async () => {
      await (await steps.checkpoint("status", "new")).save("packing");
      await steps.sleep("added", "1h");
    });
    assert.equal(await stored("status"), "shipping");
  });

  it("ends with the handler's last value, even if the replay never catches up", async () => {
    const { deploy, stored } = await begin();
    await deploy(shipping(async () => {}));
    await deploy(async () => (await steps.checkpoint("status", "new")).save("withdrawn"));
    assert.equal(await stored("status"), "withdrawn");
  });

  it("is not written again after a loop has forgotten it", async () => {
    const { deploy, stored } = await begin();
    await deploy(shipping(async () => {}));
    await deploy(async () => {
      await (await steps.checkpoint("status", "new")).save("paid");
      await (await steps.checkpoint("page", 0)).save(1, { forget: "stat" });
    });
    assert.equal(await stored("status"), undefined);
  });

  it("is kept by a finished task, on a server and in the test client alike", async () => {
    const sizes = [400, (128 << 10) - 2, (128 << 10) - 1];
    const job = task("job", { queue: "kept" }, async (size: number) => {
      await steps.run("large", () => "x".repeat(400));
      await (await steps.checkpoint("status", "")).save("x".repeat(size));
    });
    for (const own of [client, new TestClient()]) {
      const receipts = await own.enqueueMany(sizes.map((size) => job.of(size)));
      await own.work(job, { maxTasks: sizes.length, stopOn: [] });
      const omitted = await Promise.all(receipts.map(async (r) => (await own.steps(r)).map((e) => e.valueOmitted)));
      assert.deepEqual(omitted, [
        [true, false],
        [true, false],
        [true, true],
      ]);
    }
  });
});

describe("a step in its backoff", { timeout: 120_000 }, () => {
  /** Returns a handler for a version of the SDK. Its step fails until `state.isUp` is set. */
  function paying(queue: string, sdk = { task, steps }, state = { isUp: false, calls: 0 }) {
    const pay = (): unknown => (++state.calls && state.isUp ? "paid" : down());
    return { state, job: sdk.task("job", { queue, backoff: { delays: ["1h"] } }, () => sdk.steps.run("pay", pay)) };
  }

  function released(t: TestContext) {
    const directory = mkdtempSync(join(tmpdir(), "rowlock-release-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const sdk = buildRelease(directory);
    const old = new sdk.Client({ addrs: server.url, logger: null });
    t.after(() => old.close());
    return { sdk, old };
  }

  it("is woken by a retry, unlike a sleep with a backoff's name", async () => {
    for (const own of [client, new TestClient()]) {
      const { job, state } = paying("woken");
      const sleeper = task("sleeper", { queue: "woken" }, async () => {
        await steps.run("pay", down, { maxAttempts: 1 }).catch(() => steps.sleep("pay (retry)", "1h"));
      });
      const [failing, sleeping] = [await own.enqueue(job), await own.enqueue(sleeper)];
      await own.work([job, sleeper], { maxTasks: 2, stopOn: [] });
      const marks = await Promise.all(
        [failing, sleeping].map(async (r) => (await own.steps(r)).find((e) => e.kind === "sleep")?.backoff),
      );
      assert.deepEqual(marks, [true, false]);
      state.isUp = true;
      const changes = await own.retry([failing, sleeping]);
      assert.deepEqual(
        changes.map((change) => change.error?.reason),
        [undefined, "wrong_state"],
      );
      await own.reschedule(sleeping, { delay: 0 }).catch(() => (own as TestClient).advance("1h"));
      await own.work([job, sleeper], { maxTasks: 2, stopOn: [] });
      assert.deepEqual([await own.result(failing), (await own.get(sleeping)).state], ["paid", "completed"]);
    }
  });

  it("passes between workers of this version and of the last release", async (t) => {
    const { sdk, old } = released(t);
    const { job, state } = paying("mixed");
    const oldJob = paying("mixed", sdk, state).job;
    const { id } = await client.enqueue(job);
    for (const [i, isOld] of [false, true, false].entries()) {
      const { failingStep } = await workUntil(isOld ? old : client, isOld ? oldJob : job, id, "sleeping");
      assert.equal(failingStep?.stepAttempt, i + 1);
      await client.retry(id);
    }
    state.isUp = true;
    assert.equal((await workUntil(old, oldJob, id, "completed")).result, "paid");
    const supplied = await client.enqueue(job);
    state.isUp = false;
    await workUntil(client, job, supplied.id, "sleeping");
    await client.completeStep(supplied, "pay", "by hand");
    assert.deepEqual([(await workUntil(old, oldJob, supplied.id, "completed")).result, state.calls], ["by hand", 5]);
  });

  it("takes a result in place of a value that cannot be stored", async () => {
    const circular: unknown[] = [];
    circular.push(circular);
    for (const value of ["x".repeat(3 << 20), new Uint8Array(3 << 20), circular]) {
      let runs = 0;
      const tool = (): unknown => {
        runs++;
        return value;
      };
      const job = task("job", { queue: "unstored" }, () => steps.run("tool", tool).catch(() => "the tool failed"));
      const { id } = await client.enqueue(job);
      await workUntil(client, job, id, "dead_letter");
      await client.retry(id);
      await workUntil(client, job, id, "dead_letter");
      await client.completeStep(id, "tool", "short");
      assert.deepEqual([(await workUntil(client, job, id, "completed")).result, runs], ["short", 2]);
    }
  });

  it("has its value after the task has finished in a queue with keepStepValues", async () => {
    const job = task("job", { queue: "kept" }, async () => void (await steps.run("answer", () => "x".repeat(400))));
    for (const keepStepValues of [true, false]) {
      assert.equal((await client.queues.set("kept", { keepStepValues })).settings.keepStepValues, keepStepValues);
      const { id } = await client.enqueue(job);
      await workUntil(client, job, id, "completed");
      const [answer] = await client.steps(id);
      if (keepStepValues) assert.equal(answer?.value, "x".repeat(400));
      else assert.throws(() => answer?.value, /keepStepValues/);
    }
    await assert.rejects(new TestClient().queues.set("kept", { keepStepValues: true }), /useServer/);
  });

  it("takes an encrypted result with its types, also after its last attempt", async (t) => {
    const own = server.client({
      codec: keyringOf(
        "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c",
      ),
    });
    t.after(() => own.close());
    for (const [status, error] of Object.entries({
      sleeping: new Error("down"),
      dead_letter: new Permanent("declined"),
    })) {
      let value: unknown;
      const job = task("job", { queue: "supplied", backoff: { delays: ["1h"] } }, async () => {
        value = await steps.run("pay", () => Promise.reject(error));
      });
      const { id } = await own.enqueue(job);
      await workUntil(own, job, id, status);
      await assert.rejects(own.completeStep(id, "other"), (e) => RowlockError.is(e) && e.reason === "no_such_step");
      await own.completeStep(id, "pay", { at: new Date(7), cents: 5n });
      await workUntil(own, job, id, "completed", { refusePlain: true });
      assert.deepEqual([value, (await own.steps(id)).map((e) => e.supplied)], [{ at: new Date(7), cents: 5n }, [true]]);
    }
    await assert.rejects(new TestClient().completeStep("1", "pay"), /does not support.*useServer/);
  });
});
