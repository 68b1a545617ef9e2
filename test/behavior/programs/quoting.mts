// The handler of races.sh in TypeScript. With a task's ID as its argument, it prints that task's checkpoint instead.
import { mkdtempSync } from "node:fs";
import { Client, steps, task } from "@rowlock/sdk";

function near(): number {
  mkdtempSync("near.");
  return 12;
}

const quote = task("quote", { queue: "quotes" }, async () => {
  const winner = await steps.first("carrier", [steps.candidate("near", near), steps.timer("limit", "1h")]);
  const status = await steps.checkpoint<string>("status", "");
  await status.save("quoted");
  await steps.wait("go");
  return { winner: winner.name };
});

const [client, id] = [new Client(), process.argv[2]];
if (id) console.log(JSON.stringify((await client.waitForCheckpoint(id, "status")).value));
else await client.worker(quote).run();
