// Workers inside an application's process: signals, startup and shared globals. sdk/hosts/node tests real frameworks.
import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { RowlockError, task } from "@rowlock/sdk";
import { progressOf, startProgram, until } from "./programs.ts";
import { serverForFile } from "./server.ts";

const { server, client } = await serverForFile();

describe("a signal in the middle of a task", { timeout: 240_000, concurrency: true }, () => {
  async function start(queue: string) {
    const { id } = await client.enqueue("hold", undefined, { queue });
    const program = startProgram("host", server.url, queue);
    const exit = once(program, "exit");
    await progressOf(client, id);
    return { id, program, exit };
  }

  /** Lets the task finish, and checks that it ran once. */
  async function finish(program: ChildProcess, id: string): Promise<void> {
    await pause(100); // fixed wait: to check that the process does not end
    program.kill("SIGUSR2");
    await client.waitUntilLeft(id, "running");
    const t = await client.get(id);
    assert.deepEqual([t.state, t.attempt], ["completed", 1]);
  }

  it("allows exitTimeout for the cleanup although a handler is still running", async () => {
    const { program, exit } = await start("stuck");
    program.kill("SIGTERM");
    assert.deepEqual(await exit, [7, null]);
  });

  for (const [queue, signal] of [
    ["server-term", "SIGTERM"],
    ["server-hup", "SIGHUP"],
    ["awaiting-limited", "SIGTERM"],
    ["interval", "SIGINT"],
  ] as const) {
    it(`ends a host without a listener after the task (${queue})`, async () => {
      const { id, program, exit } = await start(queue);
      const output = text(program.stdout as NodeJS.ReadableStream);
      program.kill(signal);
      await finish(program, id);
      assert.deepEqual(await exit, [null, signal]);
      assert.match(await output, /ending the process/);
    });
  }

  it("counts once if it arrives twice, and lets a script clean up", async () => {
    const { id, program, exit } = await start("script-twice");
    const output = text(program.stdout as NodeJS.ReadableStream);
    program.kill("SIGTERM");
    await pause(20); // fixed wait: the kernel merges signals that are pending together
    program.kill("SIGTERM");
    await finish(program, id);
    assert.deepEqual([await exit, await output], [[0, null], "cleaned up\n"]);
  });

  it("ends the process at once if it is repeated later", async () => {
    const { id, program, exit } = await start("script-impatient");
    await until(() => !program.kill("SIGINT"));
    assert.deepEqual([await exit, (await client.get(id)).state], [[null, "SIGINT"], "running"]);
  });

  it("does not stop the worker of a host that reloads on SIGHUP", async () => {
    const { id, program } = await start("reload");
    program.kill("SIGHUP");
    await once(program.stdout as NodeJS.ReadableStream, "data");
    await finish(program, id);
    const next = await client.enqueue("hold", undefined, { queue: "reload" });
    await progressOf(client, next.id);
    program.kill("SIGKILL");
  });

  it("leaves the end of the process to a shutdown hook", async () => {
    const { id, program, exit } = await start("hook");
    program.kill("SIGTERM");
    await finish(program, id);
    assert.deepEqual(await exit, [7, null]);
  });

  it("releases the task if a shutdown hook exits without waiting", async () => {
    const { id, program, exit } = await start("exit");
    program.kill("SIGTERM");
    assert.deepEqual(await exit, [7, null]);
    await client.waitUntilLeft(id, "running");
    const t = await client.get(id);
    assert.deepEqual([t.state, t.attempt, t.workerDeaths], ["pending", 0, 0]);
  });
});

describe("workers in one process", { timeout: 120_000 }, () => {
  it("share their signal listeners and console wrappers, and remove them", async () => {
    const globals = () => [process.listenerCount("SIGTERM"), console.debug] as const;
    const [listeners, debug] = globals();
    const workers = [1, 2, 3].map((i) =>
      client.worker(
        task("t", { queue: `q${i}` }, () => {}),
        { captureConsole: true },
      ),
    );
    void workers[0]?.run();
    const withOne = globals();
    for (const worker of workers.slice(1)) void worker.run();
    assert.deepEqual(globals(), withOne);
    for (const worker of workers) await worker.stop();
    assert.deepEqual(globals(), [listeners, debug]);
  });

  it("reject ready if they are refused or stopped first", async () => {
    const refused = client.worker(task("t", { queue: "no such name!" }, () => {}));
    refused.run().catch(() => {});
    await assert.rejects(refused.ready, (e) => RowlockError.is(e, "invalid"));
    for (const runs of [true, false]) {
      const stopped = client.worker(task("t", () => {}));
      if (runs) void stopped.run();
      await stopped.stop();
      await assert.rejects(stopped.ready, (e) => RowlockError.is(e, "aborted"));
    }
  });
});

describe("the heartbeat thread", { timeout: 240_000 }, () => {
  it("skips the preloads of NODE_OPTIONS, and reports a crash until the worker has recovered", async (t) => {
    const { NODE_OPTIONS = "" } = process.env;
    t.after(() => Object.assign(process.env, { NODE_OPTIONS }));
    process.env.NODE_OPTIONS = '--require "./no such.cjs" --no-deprecation -r ./missing.cjs --require=./missing.cjs';
    const hello = task("hello", { queue: "preloads" }, () => {});
    const worker = client.worker(hello);
    t.after(() => worker.stop());
    const started = once(process, "worker");
    void worker.run();
    await worker.ready;
    assert.equal(worker.healthy, true);
    const [thread] = await started;
    thread.postMessage(null); // it throws on a message that is not an object
    await until(() => !worker.healthy);
    await client.result(await client.enqueue(hello));
    await until(() => worker.healthy);
  });
});
