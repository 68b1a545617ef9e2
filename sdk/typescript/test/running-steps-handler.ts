// A handler whose steps last until the test creates files. This is also the module of its sandbox.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { handle, steps, task } from "@rowlock/sdk";
import { until } from "./programs.ts";

export const type = task<{ dir: string; blocks?: boolean }, unknown>("order");

function block(file: string): void {
  const cell = new Int32Array(new SharedArrayBuffer(4));
  while (!existsSync(file)) Atomics.wait(cell, 0, 0, 20);
}

export default handle(type, async ({ dir, blocks }) => {
  const file = (name: string) => until(() => existsSync(join(dir, name)));
  if (blocks) return steps.run("match", () => block(join(dir, "done")));
  await Promise.all([steps.run("ship", () => file("shipped")), steps.run("charge", () => file("charged"))]);
  return file("done");
});
