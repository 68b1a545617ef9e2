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

const rowlock = new Client();
const working = rowlock.work([resize, thumbnails]);
assert.deepEqual(await rowlock.result(await rowlock.enqueue(thumbnails)), ["100.png", "800.png"]);
rowlock.close();
await working;
