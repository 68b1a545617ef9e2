// The examples of docs/guides/steps-children.md.
import assert from "node:assert/strict";
import { Client, steps, task } from "@rowlock/sdk";

// #region spawn
const resize = task("resize", async (width: number) => `${width}.png`);

const thumbnails = task("thumbnails", async () => {
  const children = [100, 800].map((width) => steps.spawn(`resize/${width}`, resize, width));
  return steps.all(children);
});
// #endregion

const client = new Client();
const working = client.work([resize, thumbnails]);
assert.deepEqual(await client.result(await client.enqueue(thumbnails)), ["100.png", "800.png"]);
client.close();
await working;
