// The examples of docs/guides/steps-repair.md.
import assert from "node:assert/strict";
import { Client, Permanent, steps, task } from "@rowlock/sdk";

const checkout = task("checkout", () => steps.run("pay", () => Promise.reject(new Permanent("declined"))));

// #region repair
const client = new Client();
// #endregion
const working = client.work(checkout);
const { id } = await client.wait(await client.enqueue(checkout));
// #region repair
const journal = await client.steps(id);
await client.retryFromStep(id, "pay"); // or retryOnlyStep
// #endregion
assert.equal(journal[0]?.name, "pay");
await client.wait(id);
// #region complete
await client.completeStep(id, "pay", "ch_1");
// #endregion
assert.equal(await client.result(id), "ch_1");
client.close();
await working;
