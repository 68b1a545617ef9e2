import assert from "node:assert/strict";
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { sandboxed, task } from "@rowlock/sdk";
import { isAlive, until } from "./programs.ts";
import { throughProxy } from "./proxy.ts";
import { Server } from "./server.ts";

const module = new URL("./programs/reissued.mjs", import.meta.url);
const job = task<string, string>("job", { maxAttempts: 1 });
const inProcess = task<string, string>("job", {}, (await import(module.href)).default);
const NO_NEWS = { status: 200, body: { revoked: [], stopping: [] } };

describe("a token that a copied directory issues again", { concurrency: true, timeout: 60_000 }, () => {
  for (const [name, { sameSession, sameTask, sandbox }] of Object.entries({
    "for another task": { sameSession: true, sameTask: false, sandbox: false },
    "for another task, in a sandbox": { sameSession: true, sameTask: false, sandbox: true },
    "for the same task": { sameSession: true, sameTask: true, sandbox: false },
    "for the same task, in a new session": { sameSession: false, sameTask: true, sandbox: false },
  })) {
    it(`stops the old handler and runs the new lease once, ${name}`, async (t) => {
      const server = await Server.start();
      t.after(() => server.stop());
      const client = server.client();
      // Heartbeats do not reach the server, so only the new lease can tell the worker that the old one is lost.
      const proxied = await throughProxy(t, server, (path) => (path.endsWith(":heartbeat") ? NO_NEWS : undefined));
      const worker = proxied.worker(sandbox ? sandboxed(job, module) : inProcess, { concurrency: 2, stopOn: [] });
      const file = (name: string): string => join(server.dir, name);
      const read = (name: string): string => (existsSync(file(name)) ? readFileSync(file(name), "utf8") : "");
      const start = (): Promise<unknown> => Promise.race([worker.run(), worker.ready]);
      const restart = async (from: string, to: string): Promise<void> => {
        await server.kill();
        rmSync(file(to), { recursive: true, force: true });
        cpSync(file(from), file(to), { recursive: true });
        await server.start();
      };
      try {
        if (sameSession) await start();
        await client.queues.pause("default");
        const copied = sameTask ? await client.enqueue(job, server.dir) : undefined;
        await restart("data", "copy");
        if (!sameSession) await start();
        await client.queues.resume("default");
        if (!copied) await client.enqueue(job, server.dir);
        await until(() => read("runs"));
        const token = BigInt(read("runs"));

        await restart("copy", "data");
        await client.queues.resume("default");
        const receipt = copied ?? (await client.enqueue(job, server.dir));
        await until(async () => {
          const now = await client.call<{ task: { token?: string } }>("GET", `/tasks/${receipt.id}`);
          return read("runs") !== `${token}\n` || BigInt(now.task.token ?? 0) > token;
        });
        if (sameTask) writeFileSync(file("gate"), ""); // it waits for the old handler, under another token
        const done = await client.wait(receipt);
        assert.deepEqual([done.state, done.attempt, await client.result(receipt)], ["completed", 1, "new"]);
        assert.equal(read("runs").trim().split("\n").length, 2);
        if (sandbox) {
          await until(() => !isAlive(Number(read("pid")))); // a lost lease kills it at once, so it may not see its signal
        } else {
          await until(() => read("stopped"));
          assert.equal(read("stopped"), "lease_lost");
        }
      } finally {
        writeFileSync(file("gate"), "");
        await worker.stop();
        proxied.close();
        client.close();
      }
    });
  }
});
