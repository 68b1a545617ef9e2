// The application of services.sh in TypeScript. With an argument, it enqueues the tasks instead of running them.
import { Client, combine, task } from "@rowlock/sdk";

const send = combine({ size: 2, wait: "1m" }, async (users: number[]) =>
  users.map((user) => `${user} of ${users.length}`),
);
const text = task("text", { queue: "texts", giveUpAfter: "5m" }, (user: number) => send(user));

const client = new Client();
if (process.argv[2]) {
  await client.queues.set("texts", { breaker: "kind" });
  for (const user of [1, 2]) await client.enqueue(text, user, { cost: 3 });
} else {
  await client.worker(text, { concurrency: 2 }).run();
}
