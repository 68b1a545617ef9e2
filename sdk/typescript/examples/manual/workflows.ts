// A task that follows two others and reads their results.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region join
const square = task("square", ({ n }: { n: number }) => n * n);
const total = task("total", (_: undefined, t) => {
  return Number(t.parent("a")?.result) + Number(t.parent("b")?.result);
});

const client = new Client();
const { taskIds } = await client.workflows.enqueue("squares", {
  a: square.of({ n: 3 }),
  b: square.of({ n: 4 }),
  total: total.of(undefined, { after: ["a", "b"] }),
});
await client.work([square, total], { maxTasks: 3 });
const result = await client.result(taskIds.total); // 25
// #endregion
assert.equal(result, 25);
