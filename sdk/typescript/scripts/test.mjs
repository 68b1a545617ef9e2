// Checks the types, and runs the tests against dist: `npm test`, or `npm test -- worker sandbox`.
import { spawnSync } from "node:child_process";

process.chdir(`${import.meta.dirname}/..`);
const run = (...args) => {
  const { status } = spawnSync(process.execPath, args, { stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1);
};
run("node_modules/typescript/bin/tsc");
const names = process.argv.length > 2 ? process.argv.slice(2) : ["*"];
const files = names.map((name) => `test/${name}.test.ts`);
run("--enable-source-maps", "--test", "--test-force-exit", "--test-concurrency=3", ...files);
