import { Client, steps, task } from "../../../sdk/typescript/dist/esm/index.js";
import { chain, concurrency, drive } from "./driver.mjs";

const client = new Client({ addrs: `http://${process.env.BENCH_ADDR}` });
const bench = task("bench", (input) => chain(input, steps.run));
const worker = client.worker(bench, { concurrency });
await Promise.race([worker.run(), worker.ready]);

await drive("TypeScript SDK", async (input) => client.result(await client.enqueue(bench, input)));
