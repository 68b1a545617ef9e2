import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region program
const greet = task("greet", ({ name }: { name: string }) => `Hello ${name}`);

const client = new Client();
const receipt = await client.enqueue(greet, { name: "Ada" });
await client.work(greet, { untilEmpty: true });
console.log(await client.result(receipt));
// #endregion
assert.equal(await client.result(receipt), "Hello Ada");
