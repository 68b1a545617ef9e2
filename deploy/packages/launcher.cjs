#!/usr/bin/env node
// The package @rowlock/server. As a command, it runs the binary for this platform. As a module, it exports binaryPath.
const { spawn } = require("node:child_process");
const { constants } = require("node:os");

/** Within this many milliseconds, the same signal is a duplicate. */
const ECHO = 1_000;

/**
 * Returns the path of the binary.
 * @returns {string}
 */
function binaryPath() {
  const name = `@rowlock/server-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/rowlock`);
  } catch (cause) {
    const advice =
      "It is an optional dependency, which exists for Linux and macOS on x64 and arm64. On Windows, use WSL";
    throw new Error(`the package ${name} is not installed. ${advice}`, { cause });
  }
}

/**
 * Runs the binary, and ends as it does.
 *
 * A second signal ends the binary without a shutdown, and one Ctrl-C arrives both from the terminal and from npx. The binary therefore
 * has its own session, where it receives only the signals that this process forwards.
 */
function launch() {
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"]) {
    let forwardedAt = -ECHO;
    process.on(name, () => {
      if (performance.now() - forwardedAt < ECHO) return;
      forwardedAt = performance.now();
      child.kill(name);
    });
  }
  const child = spawn(binaryPath(), process.argv.slice(2), { stdio: "inherit", detached: true }).on("error", fail);
  if (child.pid === undefined) return;
  // SIGKILL cannot be forwarded, so a shell waits for the end of a pipe that only this process holds.
  const watchdog = spawn("/bin/sh", ["-c", `read -r line; kill ${child.pid}`], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  }).on("error", () => {}); // the system has no shell
  child.on("exit", (code, signal) => {
    watchdog.kill("SIGKILL");
    if (signal) process.removeAllListeners(signal).kill(process.pid, signal);
    process.exit(code ?? 128 + constants.signals[signal]);
  });
}

/** @param {Error} error */
function fail(error) {
  console.error(`rowlock: ${error.message}`);
  process.exit(1);
}

exports.binaryPath = binaryPath;
if (require.main === module) {
  try {
    launch();
  } catch (error) {
    fail(error);
  }
}
