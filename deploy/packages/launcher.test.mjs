// .ci/sdk-package-server runs this in a project that has installed @rowlock/server.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { it } from "node:test";

const launcher = "node_modules/.bin/rowlock";
const timeout = 60_000;

function temporary(t) {
  const directory = mkdtempSync(join(tmpdir(), "rowlock-launcher-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Starts a server in a new process group. `closed` resolves when the launcher and the server have both exited. */
async function startServer(t, ...flags) {
  const directory = temporary(t);
  const addresses = ["api", "http", "raft"].map((name) => `--${name}-addr=127.0.0.1:0`);
  const env = { ...process.env, TMPDIR: directory };
  const child = spawn(launcher, ["dev", ...addresses, ...flags], { env, detached: true });
  t.after(() => child.kill("SIGKILL"));
  const closed = once(child, "close");
  const log = createInterface(child.stderr);
  const ready = new Promise((resolve) => log.on("line", (line) => line.includes('"msg":"ready"') && resolve(line)));
  const { api } = JSON.parse(await ready);
  return { child, closed, api, files: () => readdirSync(directory) };
}

it("passes on arguments, output and the exit code", () => {
  assert.match(spawnSync(launcher, ["--version"], { encoding: "utf8" }).stdout, /^rowlock \d/);
  const { status, stderr } = spawnSync(launcher, ["no such command"], { encoding: "utf8" });
  assert.equal(status, 2);
  assert.match(stderr, /no such command/);
});

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  it(`shuts down once if ${signal} reaches the group, and npx repeats it`, { timeout }, async (t) => {
    const { child, closed, api, files } = await startServer(t, "--exec", "sleep 1"); // the shutdown waits for the task
    assert.equal(spawnSync(launcher, ["enqueue", "default", "--addr", api]).status, 0);
    assert.notDeepEqual(files(), []);
    process.kill(-child.pid, signal);
    await new Promise((resolve) => setTimeout(resolve, 20)); // the kernel merges signals that are pending together
    child.kill(signal);
    assert.deepEqual(await closed, [0, null]);
    assert.deepEqual(files(), []);
  });
}

it("leaves no server behind when it is killed", { timeout }, async (t) => {
  const { child, closed, files } = await startServer(t);
  process.kill(-child.pid, "SIGKILL");
  await closed;
  assert.deepEqual(files(), []);
});

it("ends by the signal that ended the binary", { timeout }, async (t) => {
  const { closed, api } = await startServer(t, "--exec", "kill -9 $PPID");
  spawnSync(launcher, ["enqueue", "default", "--addr", api, "--call-timeout", "2s"]);
  assert.deepEqual(await closed, [null, "SIGKILL"]);
});

it("names the missing package of the platform", (t) => {
  const alone = join(temporary(t), "launcher.cjs");
  cpSync("node_modules/@rowlock/server/launcher.cjs", alone);
  const { status, stderr } = spawnSync(process.execPath, [alone, "dev"], { encoding: "utf8" });
  assert.equal(status, 1);
  assert.match(stderr, /^rowlock: the package @rowlock\/server-\w+-\w+ is not installed\. .*WSL\n$/);
});
