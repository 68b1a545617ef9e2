// A real PostgreSQL server for a test.
import { execFileSync } from "node:child_process";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";

/** Starts a server that listens only on a socket in the returned directory. As root it runs as nobody, which PostgreSQL requires. */
export function startPostgres(t: TestContext): string {
  const debian = "/usr/lib/postgresql";
  const bin = existsSync(debian)
    ? join(debian, readdirSync(debian).find((v) => existsSync(join(debian, v, "bin/initdb"))) ?? "", "bin")
    : "";
  const dir = mkdtempSync(join(tmpdir(), "rowlock-pg-"));
  const user = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined;
  if (user) chownSync(dir, user.uid, user.gid);
  const run = (name: string, ...args: string[]) =>
    execFileSync(join(bin, name), ["-D", join(dir, "data"), ...args], { cwd: dir, ...user });
  run("initdb", "-U", "app", "-A", "trust", "--no-sync", "-E", "UTF8", "--locale", "C");
  run(
    "pg_ctl",
    "-w",
    "-l",
    join(dir, "log"),
    "-o",
    `-c listen_addresses='' -c unix_socket_directories=${dir} -c fsync=off`,
    "start",
  );
  t.after(() => {
    run("pg_ctl", "-w", "-m", "immediate", "stop");
    rmSync(dir, { recursive: true });
  });
  return dir;
}
