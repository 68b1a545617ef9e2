// The examples of docs/guides/steps-checkpoints.md.
import assert from "node:assert/strict";
import { steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";

const tried: number[] = [];
const exportPage = async (page: number) => assert.notEqual(tried.push(page), 4); // fails once

// #region loop
const exportAll = task("export", async () => {
  const page = await steps.checkpoint("page", 0);
  while (page.value < 10) {
    await exportPage(page.value);
    await page.save(page.value + 1);
  }
});
// #endregion

const client = new TestClient();
await client.enqueue(exportAll);
await client.run(exportAll, { scheduled: true, throwErrors: false });
assert.equal(tried.join(""), "01233456789");
