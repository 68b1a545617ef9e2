// The examples of docs/guides/steps-repair.md.
import assert from "node:assert/strict";
import { Client, Permanent, steps, task } from "@rowlock/sdk";

const checkout = task("checkout", () => steps.run("pay", () => Promise.reject(new Permanent("declined"))));

// #region repair
const rowlock = new Client();
// #endregion
const working = rowlock.work(checkout);
const { id } = await rowlock.wait(await rowlock.enqueue(checkout));
// #region repair
const journal = await rowlock.steps(id);
await rowlock.retryFromStep(id, "pay"); // or retryOnlyStep
// #endregion
assert.equal(journal[0]?.name, "pay");
await rowlock.wait(id);
// #region complete
await rowlock.completeStep(id, "pay", "ch_1");
// #endregion
assert.equal(await rowlock.result(id), "ch_1");
rowlock.close();
await working;
