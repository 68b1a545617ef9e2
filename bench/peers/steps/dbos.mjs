import { DBOS } from "@dbos-inc/dbos-sdk";
import { chain, concurrency, drive, versionOf } from "./driver.mjs";

const bench = DBOS.registerWorkflow((input) => chain(input, (name, fn) => DBOS.runStep(fn, { name })), { name: "bench" });
DBOS.setConfig({
  name: "bench",
  systemDatabaseUrl: `postgres://bench@${process.env.BENCH_ADDR}/postgres?sslmode=disable`,
  systemDatabasePoolSize: concurrency,
  enableOTLP: false,
  logLevel: "warn",
});
await DBOS.launch();

// A direct call is the fastest way to run a workflow: a queue adds polling.
await drive(`DBOS ${versionOf("@dbos-inc/dbos-sdk")}`, bench);
