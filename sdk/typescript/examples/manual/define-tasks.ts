import assert from "node:assert/strict";
import { Client, handle, sandboxed, task } from "@rowlock/sdk";
import { z } from "zod";
import renderHere from "../handlers/render.ts";

// #region define
// In two places, so that producers need not import the handler
const resize = task<{ file: string }, string>("resize", { queue: "images", timeout: "1m" });
const resizer = handle(resize, async ({ file }) => `small-${file}`);

// From a schema: zod, valibot, arktype or any other Standard Schema
const payload = z.object({ to: z.email(), at: z.date() });
const remind = task("remind", { payload }, ({ to, at }) => `${to} in ${at.getUTCFullYear()}`);
// #endregion

// #region sandbox
const render = task<{ pages: number }, string>("render", { timeout: "1m" });
const file = new URL("../handlers/render.ts", import.meta.url); // its default export is the handler
const worker = new Client().worker(sandboxed(render, file, { maxMemory: 512 }), { concurrency: 4 });
void worker.run();
// #endregion

const rowlock = new Client();
const resized = await rowlock.enqueue(resize, { file: "a.png" });
const reminded = await rowlock.enqueue(remind, { to: "ada@example.com", at: new Date(0) });
await assert.rejects(rowlock.enqueue(remind, { to: "ada", at: new Date(0) }), { code: "invalid" });
await rowlock.work([resizer, remind], { untilEmpty: true });
assert.equal(await rowlock.result(resized), "small-a.png");
assert.equal(await rowlock.result(reminded), "ada@example.com in 1970");
assert.equal(
  await rowlock.result(await rowlock.enqueue(render, { pages: 3 }), { timeout: "30s" }),
  renderHere({ pages: 3 }),
);
await worker.stop();
