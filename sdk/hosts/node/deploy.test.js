// Deploys each application twice. The first process gets a signal while two tasks are running and a third is waiting.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "@rowlock/sdk";
import webpack from "webpack";
import { run, scratch, start, startRowlock, until, within } from "./support.js";

const url = await startRowlock();
const rowlock = new Client({ addrs: url });
const node = process.execPath;
const next = [node, "node_modules/next/dist/bin/next"];

/** `ends` is the exit code or signal of the first process. */
const hosts = {
  "NestJS with a hook for the worker": { command: [node, "apps/nest.js", "hook"], ends: "SIGTERM" },
  "NestJS without one": { command: [node, "apps/nest.js"], ends: 0 },
  "Next.js": {
    build: () => run([...next, "build", "apps/next"]),
    command: [...next, "start", "apps/next", "--hostname", "127.0.0.1", "--port", "0"],
    ends: 143,
  },
  "npm start": { command: ["npm", "start"], ends: "SIGTERM" },
  webpack: { build: bundle, command: [node, join(scratch, "main.cjs")], signal: "SIGHUP", ends: "SIGHUP" },
};

async function bundle() {
  const output = { path: scratch, filename: "main.cjs" };
  const config = { mode: "none", target: "node", entry: resolve("apps/server.cjs"), output };
  const { errors, warnings } = (await promisify(webpack)(config)).toJson({ all: false, errors: true, warnings: true });
  assert.deepEqual([...errors, ...warnings], []);
}

/** Starts an application, and returns it with the IDs of the orders that it has accepted. */
async function deploy(command, env, orders) {
  const app = start(command, env);
  const [, origin] = await until(app, () => /Local: +(http:[/\d.:]+)/.exec(app.output));
  const ids = [];
  for (const order of orders) {
    const response = await within(app, fetch(`${origin}/orders?n=${order}`, { method: "POST" }));
    assert.ok(response.ok, app.output);
    ids.push(await response.text());
  }
  return { app, ids };
}

describe("a deployment loses and repeats nothing", { timeout: 240_000, concurrency: true }, () => {
  for (const [i, [name, { build, command, signal = "SIGTERM", ends }]] of Object.entries(hosts).entries()) {
    it(name, async () => {
      await build?.();
      const env = {
        ROWLOCK_URL: url,
        QUEUE: `shop-${i}`,
        LEDGER: join(scratch, `ledger-${i}`),
        GATE: join(scratch, `gate-${i}`),
      };
      writeFileSync(env.LEDGER, "");
      const ledger = () => readFileSync(env.LEDGER, "utf8").split("\n").filter(Boolean);

      const first = await deploy(command, env, [1, 2, 3]);
      await until(first.app, () => ledger().length >= 2);
      assert.equal(ledger().length, 2);
      first.app.signal(signal);
      await pause(1_500); // fixed wait: to check that the host does not end under its tasks
      assert.ok(first.app.isRunning(), first.app.output);
      writeFileSync(env.GATE, "");
      const end = await within(first.app, first.app.ended);
      assert.equal(end, ends, first.app.output);

      const second = await deploy(command, env, [4]);
      for (const id of [...first.ids, ...second.ids]) {
        const t = await within(second.app, rowlock.wait(id));
        assert.deepEqual([t.state, t.attempt, t.workerDeaths], ["completed", 1, 0]);
      }
      second.app.signal(signal);
      await within(second.app, second.app.ended);
      assert.deepEqual(
        ledger().sort(),
        ["end", "start"].flatMap((event) => [1, 2, 3, 4].map((n) => `${event} ${n}`)),
      );
    });
  }
});
