// Finds the server's binary, and runs `rowlock dev` for no longer than this process lives.
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join } from "node:path";
import { clearTimeout, setTimeout } from "../clock.js";

const START_TIMEOUT = 60_000;

/**
 * A process that is killed runs no cleanup, so a shell owns the server and its data. It removes both at the end of its input, a pipe
 * that only this process holds.
 */
const KEEPER = `
data=$(mktemp -d "\${TMPDIR:-/tmp}/rowlock-test-XXXXXX") || exit
"$@" --data-dir "$data" &
server=$!
exec 3<&0 >/dev/null 2>&1
{ read -r line <&3; kill -9 $server; } &
wait $server
kill $!
rm -rf "$data"
`;

/** A server with free ports and temporary data. */
export interface DevServer {
  /** The addresses of the gRPC and HTTP APIs. */
  api: string;
  http: string;
  /** Resolves when the server and its data are gone. */
  stop(): Promise<void>;
}

/** Returns ROWLOCK_BINARY, or else the binary of the package `@rowlock/server`, or else the one on the PATH. */
export function findBinary(): string {
  if (process.platform === "win32") throw new Error("the Rowlock server does not run on Windows: run the tests in WSL");
  const { ROWLOCK_BINARY: named, PATH = "" } = process.env;
  if (named) return named;
  try {
    // The package is a dependency of the application, not of the SDK.
    return createRequire(join(process.cwd(), "package.json"))("@rowlock/server").binaryPath();
  } catch (e) {
    if ((e as { code?: unknown }).code !== "MODULE_NOT_FOUND") throw e;
  }
  if (PATH.split(delimiter).some((dir) => dir && existsSync(join(dir, "rowlock")))) return "rowlock";
  throw new Error(
    "the Rowlock server is not installed: install the package @rowlock/server as the SDK's README describes, " +
      "put rowlock on the PATH, or set ROWLOCK_BINARY",
  );
}

/** Starts a server with these flags of `rowlock dev`, and resolves when it is ready. */
export async function startDevServer(flags: readonly string[]): Promise<DevServer> {
  const addresses = ["api", "http", "raft"].map((name) => `--${name}-addr=127.0.0.1:0`);
  const command = [findBinary(), "dev", "--log-format=json", ...addresses, ...flags];
  const keeper = spawn("/bin/sh", ["-c", KEEPER, "sh", ...command], {
    env: { PATH: `${process.env.PATH ?? ""}:/bin:/usr/bin`, TMPDIR: process.env.TMPDIR },
    stdio: ["pipe", "ignore", "pipe"],
    detached: true, // Ctrl-C must not end the shell before it has cleaned up
  });
  let log = "";
  const ended = new Promise<void>((resolve) => {
    keeper.on("close", () => resolve()).on("error", (e) => (log += e.message));
  });
  const stop = (): Promise<void> => {
    keeper.stdin.destroy();
    return ended;
  };
  const timer = setTimeout(() => void stop(), START_TIMEOUT);
  const ready = await new Promise<string | undefined>((resolve) => {
    keeper.stderr.setEncoding("utf8").on("data", (text: string) => {
      log += text;
      const line = /^.*"msg":"ready".*\n/m.exec(log);
      if (line) resolve(line[0]);
    });
    void ended.then(() => resolve(undefined));
  });
  clearTimeout(timer);
  if (ready === undefined) throw new Error(`the Rowlock server ${command[0]} did not become ready:\n${log}`);
  keeper.stderr.destroy(); // the server outlives its log's reader
  const { api, http } = JSON.parse(ready) as DevServer;
  return { api, http, stop };
}
