// app.go for the TypeScript SDK of the last release.
import { Client, StepFailed, steps, task } from "@rowlock/sdk";

const double = task("double", { queue: "typescript" }, async (n) => {
  try {
    await steps.run("fail", () => Promise.reject(new Error("no")), { maxAttempts: 2, backoff: { delays: ["10ms"] } });
  } catch (error) {
    if (!(error instanceof StepFailed)) throw error;
  }
  return steps.run("double", () => 2 * n);
});

const client = new Client();
void client.worker(double).run();
for (let n = 1; ; n++) console.log(await client.result(await client.enqueue(double, n)));
