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

// #region inherit
const preview = task("preview", async (width: number, t) => {
  const child = await steps.spawn("resize", resize, width, { fairKey: t.fairKey, priority: t.priority });
  return child.id;
});
// #endregion

const client = new Client();
const working = client.work([resize, thumbnails, preview]);
assert.deepEqual(await client.result(await client.enqueue(thumbnails)), ["100.png", "800.png"]);
const parent = await client.enqueue(preview, 100, { fairKey: "acme", priority: 8 });
const spawned = await client.get(await client.result(parent));
assert.deepEqual([spawned.fairKey, spawned.priority], ["acme", 8]);
client.close();
await working;
