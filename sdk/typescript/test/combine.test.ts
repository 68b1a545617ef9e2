// `combine` in real workers, sandboxes and test doubles. combine-rule.test.ts has the rule itself.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { combine, currentTask, Permanent, RowlockError, sandboxed, steps, task } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { sizeOfCall } from "./combine-handler.ts";
import { startProgram, until } from "./programs.ts";
import { Server, serverForFile } from "./server.ts";

const { server, client } = await serverForFile();

interface BadTasks {
  how: string;
  tasks: number;
  bad: number[];
}

/** Restarts a worker until all tasks have ended, and returns what its processes printed. */
async function supervise(url: string, run: BadTasks, isFinished: () => Promise<boolean>): Promise<string> {
  let output = "";
  while (!(await isFinished())) {
    const child = startProgram("bad-tasks", url, JSON.stringify(run));
    const printed = text(child.stdout as NodeJS.ReadableStream);
    while (child.exitCode === null && child.signalCode === null && !(await isFinished())) await pause(200);
    assert.equal(child.exitCode, null, "the worker failed");
    child.kill("SIGKILL");
    output += await printed;
  }
  return output;
}

describe("combine", { timeout: 240_000, concurrency: true }, () => {
  const runs: BadTasks[] = JSON.parse(readFileSync("../conformance/combine.json", "utf8")).bad_tasks;
  for (const run of runs) {
    it(`spares good tasks if bad ones ${run.how}`, async (t) => {
      const own = await Server.start("--session-ttl", "6s");
      const producer = own.client();
      t.after(async () => {
        producer.close();
        await own.stop();
      });
      const maxAttempts = run.how === "throw in a step" ? 25 : 3;
      const numbered = task<number>("numbered", { maxAttempts, backoff: { delays: [1] } });
      const receipts = await producer.enqueueMany(Array.from({ length: run.tasks }, (_, i) => numbered.of(i)));

      const calls = await supervise(own.url, run, async () => {
        const { completedTotal, deadLetter } = await producer.queues.get("default");
        return completedTotal + deadLetter === run.tasks;
      });

      const dead = new Set<number>();
      for await (const { id } of producer.list({ states: ["dead_letter"] }))
        dead.add(receipts.findIndex((receipt) => receipt.id === id));
      assert.deepEqual(dead, new Set(run.bad));
      for (const call of calls.trim().split("\n")) assert.match(call, /^(1( 1)*|2( 2)*|3|crashed)$/);
      assert.match(calls, /1 1/);
      if (run.how === "crash") return;
      assert.match(calls, /2 2/);
      assert.equal(calls.match(/1/g)?.length, run.tasks);
    });
  }

  it("holds a slot for each member, and warns once if there are too few", async () => {
    const warnings: string[] = [];
    const own = server.client({ logger: { info() {}, warn: (m) => warnings.push(m) } });
    const count = combine({ size: 4 }, (items: number[]) => items.map(() => items.length));
    const counted = task("counted", { queue: "slots" }, (n: number) => count(n));
    const receipts = await client.enqueueMany([1, 2, 3, 4].map((n) => counted.of(n)));
    await own.work(counted, { concurrency: 2, maxTasks: 4, stopOn: [] });
    own.close();
    for (const receipt of receipts) assert.ok((await client.result(receipt)) <= 2);
    assert.equal(warnings.filter((w) => /concurrency \(2\) is below the size .* \(4\)/.test(w)).length, 1);
  });

  it("runs inside no member's task or middleware", async () => {
    const transaction = new AsyncLocalStorage<string>();
    const look = combine({ size: 2, wait: "1h" }, (items: number[]) =>
      items.map(() => `${currentTask()?.id} ${transaction.getStore()}`),
    );
    const looks = task("looks", { queue: "contexts" }, async (n: number) => [await look(n), transaction.getStore()]);
    const receipts = await client.enqueueMany([looks.of(1), looks.of(2)]);
    await client.work(looks, { maxTasks: 2, stopOn: [], middleware: [(_, t, next) => transaction.run(t.id, next)] });
    for (const receipt of receipts) assert.deepEqual(await client.result(receipt), ["undefined undefined", receipt.id]);
  });

  it("leaves a stuck handler behind a hung call, and continues", async () => {
    const { promise: hung, resolve: release } = Promise.withResolvers<void>();
    const submit = combine({ size: 1, calls: 1 }, async ([hangs]: boolean[]) => (hangs ? hung : undefined));
    // On a busy machine, an attempt can time out before its call starts.
    const hang = task("hang", { queue: "hangs", backoff: { delays: [10] } }, (hangs: boolean) => submit(hangs));
    const worker = client.worker(hang, { stopOn: [] });
    const stuck = once(worker, "stuck");
    void worker.run();
    await client.enqueue(hang, true, { timeout: "2s" });
    await stuck;
    assert.equal(worker.healthy, false);
    assert.equal((await client.wait(await client.enqueue(hang, false))).state, "completed");
    release();
    await until(() => worker.healthy);
    await worker.stop();
  });

  it("removes the item of a step that times out", async () => {
    const calls: string[][] = [];
    const submit = combine({ size: 2, wait: "1h" }, (items: string[]) => void calls.push(items));
    const late = task("late", { queue: "steps" }, async () => {
      await steps.run("first", () => submit("late"), { timeout: 20, maxAttempts: 1 }).catch(() => {});
      await Promise.all([submit("a"), submit("b")]);
    });
    const receipt = await client.enqueue(late);
    await client.work(late, { maxTasks: 1, stopOn: [] });
    await client.result(receipt);
    assert.deepEqual(calls, [["a", "b"]]);
  });

  for (const inStep of [false, true]) {
    it(`lets the late last retries of ${inStep ? "steps" : "tasks"} share a call`, async () => {
      const calls: number[][] = [];
      // The first call holds the only place until every last retry is late.
      const waiting: Promise<void>[] = [];
      let release = (): void => {};
      const gated = combine({ size: 3, calls: 1 }, async (items: number[]) => {
        if (items[0] === 0) await new Promise<void>((resolve) => (release = resolve));
        else calls.push(items);
      });
      void gated(0);
      const tried = new Set<number>();
      const work = (n: number) => {
        if (!tried.has(n) && tried.add(n)) throw new Error("outage");
        if (waiting.push(pause(8100)) === 3) void Promise.all(waiting).then(() => release());
        return gated(n);
      };
      const limits = { timeout: "10s", maxAttempts: 2, backoff: { delays: [1] } } as const;
      const late = task("late", { queue: `late-${inStep}`, ...(inStep ? {} : limits) }, (n: number) =>
        inStep ? steps.run("work", () => work(n), limits) : work(n),
      );
      const receipts = await client.enqueueMany([1, 2, 3].map((n) => late.of(n)));
      const worker = client.worker(late, { stopOn: [] });
      void worker.run();
      for (const receipt of receipts) await client.result(receipt);
      await worker.stop();
      assert.deepEqual(
        calls.map((items) => items.sort()),
        [[1, 2, 3]],
      );
    });
  }

  it("calls at once in a sandbox", async () => {
    const boxed = sandboxed(task("boxed", { queue: "boxes" }), new URL("./combine-handler.ts", import.meta.url));
    const receipt = await client.enqueue(boxed);
    await client.work(boxed, { maxTasks: 1, stopOn: [] });
    assert.equal(await client.result(receipt), 1);
  });

  it("calls at once in test doubles and outside a task", async () => {
    assert.equal(await sizeOfCall("a"), 1);
    const sized = task("sized", () => sizeOfCall("a"));
    assert.equal((await runTask(sized)).result, 1);
    const double = new TestClient();
    const receipt = await double.enqueue(sized);
    await double.run(sized);
    assert.equal(await double.result(receipt), 1);
  });

  it("infers the item and the value", async () => {
    type Greeting = { name: string; message: string }; // resembles an Error
    const greet = combine({ size: 1, key: (name) => name.length }, async (names: string[]) =>
      names.map((name): Greeting | Permanent => (name ? { name, message: "hello" } : new Permanent("no name"))),
    );
    assert.equal((await greet("Ada")).message satisfies string, "hello");
    const measure = combine({ size: 1 }, (names: string[]) => names.map((name) => name.length || new Error("empty")));
    assert.equal((await measure("Ada")) satisfies number, 3);
    // @ts-expect-error: it takes one item
    await greet(["Ada"]);
  });

  it("refuses invalid options and results", async () => {
    for (const options of [{}, { size: 0 }, { size: 1.5 }, { size: 1, calls: 0 }, { size: 1, wait: -1 }, undefined]) {
      const isInvalid = (e: unknown) => RowlockError.is(e, "invalid");
      assert.throws(() => combine(options as never, () => {}), isInvalid);
    }
    // @ts-expect-error: a string is no list
    await assert.rejects(combine({ size: 1 }, async () => "x")(1), /must return an array or nothing/);
  });
});
