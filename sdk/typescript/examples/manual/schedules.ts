// Schedules that are stored directly or declared in code.
import assert from "node:assert/strict";
import { Client, schedule, task } from "@rowlock/sdk";

// #region put
const report = task<{ day: string }>("report", { queue: "reports" });
const client = new Client();
await client.schedules.put("morning", "0 9 * * mon-fri", report.of({ day: "{{nominal_date}}" }), {
  zone: "Europe/Berlin",
});
// #endregion
const { nextAt } = await client.schedules.get("morning");
assert.equal(nextAt?.toLocaleTimeString("en-GB", { timeZone: "Europe/Berlin" }), "09:00:00");
await client.schedules.put("shop-old", "@yearly", report.of({ day: "" }));

// #region sync
const daily = schedule("shop-report", "@daily", report.of({ day: "{{nominal_date}}" }));
await client.schedules.sync([daily], { prune: "shop-" });
// #endregion
const names = [];
for await (const { name } of client.schedules.list()) names.push(name);
assert.deepEqual(names, ["morning", "shop-report"]);
