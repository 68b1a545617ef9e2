// The application of guards.sh in TypeScript.
import { Client, type RetryOptions, task } from "@rowlock/sdk";

const client = new Client({ logger: null });
const retried = (id: string, override?: RetryOptions): Promise<boolean> =>
  client.retry(id, override).then(
    () => true,
    () => false,
  );

const [completed, orphan] = process.argv.slice(2);
console.log(await retried(completed), await retried(completed, { unfinishedOnly: false }));
console.log(await retried(orphan), await retried(orphan, { keepDependencies: false }));

const label = task(
  "label",
  { queue: "labels" },
  ({ due, id }: { due: Date; id: bigint }) => `${due.getUTCFullYear()} ${typeof id}`,
);
const debounce = { key: "order-7", delay: "1ms" } as const;
await client.enqueue(label, { due: new Date(0), id: 1n }, { debounce });
const receipt = await client.enqueue(label, { due: new Date("2020-01-01"), id: 2n }, { debounce });
const worker = client.worker(label);
const running = worker.run();
console.log(await client.result(receipt));
await worker.stop();
await running;
client.close();
