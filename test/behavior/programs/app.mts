// A TypeScript application. Its argument names a function, which prints what it observed.
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Permanent, Snooze, task } from "@rowlock/sdk";

const client = new Client();

async function outcomes(): Promise<void> {
  let calls: number[] = [];
  const options = { maxAttempts: 2, backoff: { delays: [10] } };
  const order = task("order", options, ({ outcome }: { outcome: string }, t) => {
    calls.push(t.attempt);
    if (outcome === "permanent") throw new Permanent("no such account");
    if (outcome === "snooze" && calls.length === 1) throw new Snooze(10);
    if (outcome === "error") throw new Error("declined");
    return { total: 3 };
  });
  const worker = client.worker(order);
  const running = worker.run();
  for (const outcome of ["success", "error", "permanent", "snooze"]) {
    calls = [];
    const receipt = await client.enqueue(order, { outcome });
    const result = await client.result(receipt).catch((error: Error) => error.name);
    console.log(JSON.stringify({ outcome, state: (await client.wait(receipt.id)).state, result, calls }));
  }
  await worker.stop();
  await running;
}

/** A service with a health endpoint, which takes four seconds to flush its buffers after SIGTERM. */
async function cleanup(): Promise<void> {
  const health = createServer().listen(0, "127.0.0.1");
  const terminate = task("terminate", (_: object) => process.kill(process.pid, "SIGTERM"));
  await client.enqueue(terminate, {});
  await client.worker(terminate).run();
  await sleep(4_000);
  console.log("flushed");
  health.close();
}

await (process.argv[2] === "cleanup" ? cleanup() : outcomes());
client.close();
