// Runs each example and compares its output with the comment at its end. ROWLOCK_TEST_EXAMPLES names another directory of examples,
// and ROWLOCK_TEST_RUNTIME another runtime, such as Bun.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Server } from "./server.ts";

const { ROWLOCK_TEST_EXAMPLES: elsewhere, ROWLOCK_TEST_RUNTIME: runtime = process.execPath } = process.env;
const sources = elsewhere ?? fileURLToPath(new URL("../examples/", import.meta.url));

describe(`the examples in ${sources}`, { concurrency: 3, timeout: 180_000 }, () => {
  let server: Server;
  before(async () => {
    server = await Server.start();
  });
  after(() => server?.stop());
  const files = readdirSync(sources).filter((file) => file.endsWith(".ts"));
  assert.ok(files.length > 0);
  for (const file of files) {
    it(file, { timeout: 60_000 }, async () => {
      const [, comment = ""] = readFileSync(join(sources, file), "utf8").split("// Output:\n");
      const env = { ...process.env, ROWLOCK_URL: server.url, NODE_OPTIONS: "", NO_COLOR: "1" };
      const { stdout } = await promisify(execFile)(runtime, [join(sources, file)], {
        env,
        timeout: 50_000,
      });
      assert.equal(stdout.replace(/^rowlock: .*\n/gm, ""), comment.replace(/^\/\/ ?/gm, ""));
    });
  }
});
