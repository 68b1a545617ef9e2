import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

/** A directory that is removed when the tests end. */
export const scratch = mkdtempSync(join(tmpdir(), "rowlock-hosts-"));

const WAIT_LIMIT = 120_000;

const running = new Set();
after(async () => {
  for (const program of running) program.signal("SIGKILL");
  await Promise.all([...running].map((program) => program.ended));
  rmSync(scratch, { recursive: true, force: true });
});

/** Starts a program in its own process group. `ended` resolves with its exit code or signal when the whole group has ended. */
export function start([command, ...args], env = {}, cwd = undefined) {
  const child = spawn(command, args, {
    cwd,
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
  });
  const program = {
    output: "",
    isRunning: () => running.has(program),
    signal(name) {
      try {
        process.kill(-child.pid, name);
      } catch {} // it has just ended
    },
    ended: once(child, "close").then(([code, signal]) => {
      running.delete(program);
      return signal ?? code;
    }),
  };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (program.output += data));
  running.add(program);
  return program;
}

/** Runs a program, which must succeed, and returns its output. */
export async function run(command, env) {
  const program = start(command, env);
  assert.equal(await program.ended, 0, program.output);
  return program.output;
}

/** Polls until a function returns a truthy value, and returns it. It fails if the program ends first, or after a timeout. */
export async function until(program, condition) {
  for (const deadline = Date.now() + WAIT_LIMIT; ;) {
    const value = await condition();
    if (value) return value;
    assert.ok(program.isRunning(), `the program has ended:\n${program.output}`);
    assert.ok(Date.now() < deadline, `timed out:\n${program.output}`);
    await pause(50);
  }
}

/** Waits for a promise. After a timeout, it fails with the program's output. */
export async function within(program, promise) {
  const late = Symbol();
  const value = await Promise.race([promise, pause(WAIT_LIMIT, late, { ref: false })]);
  assert.ok(value !== late, `timed out:\n${program.output}`);
  return value;
}

/** Starts Redis, and returns BullMQ's `connection` option. */
export async function startRedis() {
  const path = join(scratch, "redis");
  const redis = start(["redis-server", "--port", "0", "--unixsocket", path, "--save", "", "--dir", scratch]);
  await until(redis, () => existsSync(path));
  return { path };
}

/** Starts a Rowlock server, and returns its URL. */
export async function startRowlock() {
  const addresses = ["api", "raft", "http"].flatMap((name) => [`--${name}-addr`, "127.0.0.1:0"]);
  const server = start([process.env.ROWLOCK_BINARY, "dev", "--data-dir", join(scratch, "data"), ...addresses]);
  const [, address] = await until(server, () => /"msg":"ready".*"http":"([^"]+)"/.exec(server.output));
  return `http://${address}`;
}
