// Runs each file of examples/manual against its own server. The files assert what the manual says about them.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { startPostgres } from "./postgres.ts";
import { Server } from "./server.ts";

const programs = fileURLToPath(new URL("../examples/manual/", import.meta.url));

describe("the manual's examples", { concurrency: 2 }, () => {
  const files = readdirSync(programs).filter((file) => file.endsWith(".ts"));
  assert.ok(files.length > 0);
  for (const file of files) {
    it(file, async (t) => {
      const server = await Server.start();
      t.after(() => server.stop());
      // With NODE_TEST_CONTEXT, an example that uses node:test would act as a part of this run.
      const env = { ...process.env, ROWLOCK_URL: server.url, NODE_OPTIONS: "", NODE_TEST_CONTEXT: undefined };
      if (readFileSync(join(programs, file), "utf8").includes("DATABASE_URL"))
        Object.assign(env, { DATABASE_URL: `postgres://app@/postgres?host=${startPostgres(t)}` });
      await promisify(execFile)(process.execPath, [join(programs, file)], {
        env,
        timeout: 90_000,
        killSignal: "SIGKILL",
      });
    });
  }
});
