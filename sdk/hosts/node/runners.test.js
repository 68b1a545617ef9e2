// Runs the suite in runners. A runner must also end by itself, so the SDK may leave nothing running.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { run, scratch, startRowlock } from "./support.js";

const url = await startRowlock();
const jestConfig = { rootDir: "runners", testRegex: "jest.spec.cjs", transform: {}, cacheDirectory: scratch };
const jest = ["node_modules/jest/bin/jest.js", "--runInBand", "--no-watchman", "--config", JSON.stringify(jestConfig)];
const runners = {
  Jest: jest,
  "Jest-jsdom": [...jest, "--env", "jsdom"],
  Vitest: ["node_modules/vitest/vitest.mjs", "run", "vitest.spec.js"],
};

describe("an application's tests pass with fake timers", { timeout: 240_000, concurrency: true }, () => {
  for (const [name, args] of Object.entries(runners)) {
    it(name, async () => {
      const env = { ROWLOCK_URL: url, QUEUE: name, NO_COLOR: "1" };
      assert.match(await run([process.execPath, ...args, "--testTimeout", "120000"], env), /Tests:? +6 passed/);
    });
  }
});
