// Examples of docs/guides/middleware.md.
import assert from "node:assert/strict";
import { mock } from "node:test";
import { Client, task, type WorkerMiddleware } from "@rowlock/sdk";

const sendEmail = task("send_email", (_: undefined, t) => t.labels.app);
// #region enqueue
const client = new Client({
  middleware: [(t) => ({ ...t, options: { ...t.options, labels: { app: "shop", ...t.options?.labels } } })],
});
// #endregion
// #region worker
const timed: WorkerMiddleware = async (_payload, t, next) => {
  const start = Date.now();
  try {
    return await next();
  } finally {
    console.log(t.kind, "took", Date.now() - start);
  }
};
const worker = client.worker([sendEmail], { middleware: [timed] });
// #endregion
const log = mock.method(console, "log");
void worker.run();
assert.equal(await client.result(await client.enqueue(sendEmail)), "shop");
assert.equal(log.mock.calls[0]?.arguments[0], "send_email");
await worker.stop();
