import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { after, before, describe, it } from "node:test";
import { pathToFileURL } from "node:url";
import { type Client, sandboxed, task, type Worker } from "@rowlock/sdk";
import { runTask } from "@rowlock/sdk/testing";
import { transformSync } from "esbuild";
import { z } from "zod";
import { isAlive, progressOf, startProgram, until } from "./programs.ts";
import { Server } from "./server.ts";

const module = new URL("./programs/sandboxed.mjs", import.meta.url);
const misbehave = task<{ how: string; file?: string; value?: unknown }, { pid: number; id: string; isDate: boolean }>(
  "misbehave",
);

function pidsIn(file: string): number[] {
  return existsSync(file) ? (readFileSync(file, "utf8").match(/\d+/g) ?? []).map(Number) : [];
}

describe("a sandboxed handler", { timeout: 240_000 }, () => {
  let server: Server;
  let client: Client;
  let worker: Worker;
  before(async () => {
    server = await Server.start("--session-ttl", "8s");
    client = server.client();
    worker = client.worker(sandboxed(misbehave, module), { concurrency: 1, stopOn: [] });
    void worker.run();
    await worker.ready;
  });
  after(async () => {
    await worker?.stop();
    client?.close();
    await server?.stop();
  });
  const echo = async () => client.result(await client.enqueue(misbehave, { how: "echo", value: new Date() }));

  it("runs in another process, which is reused", async () => {
    const receipt = await client.enqueue(misbehave, { how: "echo", value: new Date() });
    const { pid, ...rest } = await client.result(receipt);
    assert.deepEqual(rest, { id: receipt.id, isDate: true });
    assert.notEqual(pid, process.pid);
    assert.equal((await echo()).pid, pid);
  });

  it("marks a result that it drops", async () => {
    await assert.rejects(client.result(await client.enqueue(misbehave, { how: "unstorable" })), /was dropped/);
  });

  it("has the outcomes, log and stack of any handler", async () => {
    const [failed = "", permanent = "", later = "", snoozed = ""] = (
      await client.enqueueMany(
        ["fail", "permanent", "later", "snooze"].map((how) =>
          misbehave.of({ how }, { maxAttempts: how === "fail" ? 1 : 5 }),
        ),
      )
    ).map((r) => r.id);
    assert.equal((await client.wait(failed)).errors[0]?.message, "fetch failed: ECONNREFUSED");
    assert.deepEqual(
      (await client.wait(permanent)).errors.map((e) => [e.cause, e.message]),
      [["permanent", "no such account"]],
    );
    for (const [id, retries] of [
      [later, 1],
      [snoozed, 0],
    ] as const) {
      await until(async () => (await client.get(id)).state === "scheduled");
      const t = await client.get(id);
      assert.deepEqual([t.retryCount, Number(t.runAt) > Date.now() + 3_000_000], [retries, true]);
    }
    let output = "";
    await until(async () => {
      output = "";
      for await (const chunk of client.output(failed)) output += chunk.text;
      return output.includes("Caused by");
    });
    assert.match(
      output,
      /^about to fail at 100%d\nTypeError: fetch failed\n +at .*misbehave.*Caused by: Error: ECONNREFUSED/s,
    );
  });

  it("is killed with its children at its timeout", async () => {
    const file = join(server.dir, "spinning");
    const t = await client.wait(
      await client.enqueue(misbehave, { how: "spin", file }, { timeout: "3s", maxAttempts: 1 }),
    );
    assert.equal(t.state, "dead_letter");
    assert.equal(pidsIn(file).length, 2);
    await until(() => !pidsIn(file).some(isAlive));
    await echo();
    assert.ok(worker.healthy);
  });

  it("may clean up after its timeout, which affects neither its neighbour nor the worker's health", async () => {
    const own = client.worker(sandboxed(misbehave, module), { queues: "cleanup", concurrency: 2, stopOn: [] });
    let stuck = 0;
    own.on("stuck", () => stuck++);
    void own.run();
    const options = { queue: "cleanup", maxAttempts: 1 };
    const neighbour = await client.enqueue(misbehave, { how: "cooperate", file: join(server.dir, "healthy") }, options);
    const file = join(server.dir, "timed-out");
    await progressOf(client, neighbour.id);
    await client.result(await client.enqueue(misbehave, { how: "echo" }, options)); // starts the second process
    await client.wait(await client.enqueue(misbehave, { how: "linger", file }, { ...options, timeout: "2s" }));
    await client.result(await client.enqueue(misbehave, { how: "echo" }, options));
    assert.match(readFileSync(file, "utf8"), /^timeout /);
    const t = await client.get(neighbour);
    assert.deepEqual([t.state, t.attempt, stuck, pidsIn(file).some(isAlive)], ["running", 1, 0, false]);
    await client.cancel(neighbour);
    await own.stop();
  });

  it("is told about a cancellation", async () => {
    const file = join(server.dir, "cancelled");
    const receipt = await client.enqueue(misbehave, { how: "cooperate", file });
    await progressOf(client, receipt.id);
    await client.cancel(receipt);
    await echo();
    assert.equal(readFileSync(file, "utf8"), "cancelled");
  });

  it("is quarantined if it crashes its process, and the worker continues", async () => {
    for (const [how, message] of [
      ["kill", /SIGKILL/],
      ["reject", /nobody handles this/],
    ] as const) {
      const t = await client.wait(await client.enqueue(misbehave, { how }, { maxWorkerDeaths: 2 }));
      assert.deepEqual([t.reason, t.workerDeaths, t.retryCount], ["poison", 2, 0]);
      assert.match(t.errors[0]?.message ?? "", message);
    }
    await echo();
  });

  it("reports the crash that quarantines its task as final", async () => {
    await client.enqueue(misbehave, { how: "kill" }, { queue: "final", maxWorkerDeaths: 2 });
    const own = client.worker(sandboxed(misbehave, module), { queues: "final", maxTasks: 2, stopOn: [] });
    const events: string[] = [];
    own.on("failed", (t, _, final) => events.push(`${t.attempt} ${final}`));
    await own.run();
    assert.deepEqual(events.sort(), ["1 false", "2 true"]);
  });

  it("does not count a crash towards the attempts that make a failure final", async () => {
    const options = { queue: "once", maxAttempts: 2, backoff: { delays: [1] } };
    await client.enqueue(misbehave, { how: "kill once" }, options);
    const own = client.worker(sandboxed(misbehave, module), { queues: "once", maxTasks: 3, stopOn: [] });
    const events: string[] = [];
    own.on("failed", (t, _, final) => events.push(`${t.attempt} ${final}`));
    await own.run();
    assert.deepEqual(events.sort(), ["1 false", "2 false", "3 true"]);
  });

  it("inherits the worker's flags, except those about its entry point and their values", async (t) => {
    const { execArgv } = process;
    t.after(() => Object.assign(process, { execArgv }));
    const kept = ["--conditions", "development", "--no-warnings"];
    process.execArgv = ["--inspect-port", "9230", "--watch", ...kept, "--test-name-pattern", "mail", "-e", "main()"];
    const receipt = await client.enqueue(misbehave, { how: "flags" }, { queue: "flags" });
    await client.worker(sandboxed(misbehave, module), { queues: "flags", maxTasks: 1, stopOn: [] }).run();
    assert.deepEqual(await client.result(receipt), [...kept, "-e"]);
  });

  it("is replaced after maxTasks or above maxMemory, and ends with its worker", async () => {
    for (const [limit, processes] of [
      [{ maxTasks: 2 }, 2],
      [{ maxMemory: 24 }, 3],
    ] as const) {
      const receipts = await client.enqueueMany(
        [1, 2, 3].map(() => misbehave.of({ how: "echo" }, { queue: "limits" })),
      );
      await client.work(sandboxed(misbehave, module, limit), {
        queues: "limits",
        concurrency: 1,
        maxTasks: 3,
        stopOn: [],
      });
      const pids = new Set(await Promise.all(receipts.map(async (r) => (await client.result(r)).pid)));
      assert.equal(pids.size, processes);
      assert.ok(![...pids].some(isAlive));
    }
  });

  it("does not outlive a worker that is killed", async () => {
    const file = join(server.dir, "orphans");
    await client.enqueue(misbehave, { how: "spin", file }, { queue: "orphans" });
    const parent = startProgram("unruly", server.url, "orphans");
    await until(() => pidsIn(file).length === 2);
    parent.kill("SIGKILL");
    await until(() => !pidsIn(file).some(isAlive));
  });

  it("fails the worker's start if its module is unusable", async () => {
    assert.throws(() => sandboxed(misbehave, "./relative.js"), /absolute path or a file URL/);
    await assert.rejects(
      client.work(sandboxed(misbehave, "/no/such/module.js"), { stopOn: [] }),
      /failed to start.*module/,
    );
    const recursive = sandboxed(misbehave, new URL("starts-a-worker.mjs", module), {
      env: { ROWLOCK_URL: server.url },
    });
    await assert.rejects(client.work(recursive, { stopOn: [] }), /must not start a worker/);
    const checked = task("checked", { payload: z.string() });
    await assert.rejects(
      client.work(sandboxed(checked, module), { stopOn: [] }),
      /must export handle\(type, handler\)/,
    );
  });

  it("does not keep its worker from stopping while it loads", async () => {
    const hangs = sandboxed(misbehave, module, { execArgv: ["--import", "data:text/javascript,for(;;);"] });
    const starting = client.worker(hangs, { stopOn: [] });
    const end = starting.run();
    await starting.stop();
    assert.equal(await end, "stopped");
  });

  it("runs in the test's own process under runTask", async () => {
    assert.equal((await runTask(sandboxed(misbehave, module), { how: "echo" })).result?.pid, process.pid);
  });

  describe("under runTask, with a hook for require such as ts-node's", () => {
    const require = createRequire(import.meta.url);
    const commonJS = { ...require("@rowlock/sdk"), ...require("@rowlock/sdk/testing") };
    const write = (name: string, source: string) => {
      const file = join(server.dir, name);
      writeFileSync(file, source);
      return file;
    };
    before(() => {
      require.extensions[".ts"] = (compiled, file) => {
        const { code } = transformSync(readFileSync(file, "utf8"), { loader: "ts", format: "cjs" });
        new Function("module", "__dirname", code)(compiled, dirname(file));
      };
    });
    after(() => delete require.extensions[".ts"]);

    it("is compiled by the hook in a CommonJS test", async () => {
      const file = write("enum.ts", "enum Size { Small, Large }; export default () => Size.Large;");
      assert.equal((await commonJS.runTask(commonJS.sandboxed(commonJS.task("size"), file))).result, 1);
    });

    it("runs its top level once", async () => {
      const source =
        "globalThis.loads = (globalThis.loads ?? 0) + 1; __dirname; export default () => globalThis.loads;";
      const file = write("counted.ts", source);
      assert.equal((await commonJS.runTask(commonJS.sandboxed(commonJS.task("loads"), file))).result, 1);
    });

    it("is the instance that an ES module imports", async () => {
      const file = write("shared.ts", "export const calls = await []; export default () => calls.push(0);");
      await runTask(sandboxed(task("shared"), file));
      assert.deepEqual((await import(pathToFileURL(file).href)).calls, [0]);
    });
  });
});
