// A schedule with a deadline.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

const report = task("report", () => {});
const client = new Client();
// #region deadline
await client.schedules.put("nightly", "30 2 * * *", report.of(), { deadline: "2h" });
// #endregion
assert.equal((await client.schedules.get("nightly")).deadline, 7_200_000);
