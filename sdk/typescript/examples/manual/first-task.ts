import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region program
const greet = task("greet", ({ name }: { name: string }) => `Hello ${name}`);

const rowlock = new Client();
const receipt = await rowlock.enqueue(greet, { name: "Ada" });
await rowlock.work(greet, { untilEmpty: true });
console.log(await rowlock.result(receipt));
// #endregion
assert.equal(await rowlock.result(receipt), "Hello Ada");
