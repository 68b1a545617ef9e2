// The application of holds.sh in TypeScript. With an argument, it runs that command instead of the worker.
import { existsSync, mkdirSync } from "node:fs";
import { Client, Snooze, steps, task } from "@rowlock/sdk";

function pay(): string {
  throw new Error("the bank is down");
}

const refund = task("refund", { queue: "refunds" }, async () => {
  if (!existsSync("limited")) {
    mkdirSync("limited");
    throw new Snooze("1h", { holdKey: true, reason: "429" });
  }
  const patched = await steps.patched("review");
  return { patched, paid: await steps.run("pay", pay, { maxAttempts: 2, backoff: { delays: ["1h"] } }) };
});

const client = new Client();
switch (process.argv[2]) {
  case "hold":
    await client.queues.hold("refunds", { fairKey: "acme" }, { duration: "1h", reason: "incident" });
    await client.queues.setKeyLimits("refunds", "acme", { maxRunning: 2 });
    break;
  case "lift":
    console.log(JSON.stringify(await client.queues.lift("refunds", { fairKey: "acme" })));
    break;
  case "complete":
    await client.completeStep((await client.get({ queue: "refunds", unique: "r1" })).id, "pay", "by hand");
    break;
  default:
    await client.worker(refund).run();
}
