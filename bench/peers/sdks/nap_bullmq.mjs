import { Worker } from "bullmq";
import { concurrency, nap } from "./nap.mjs";

const [host, port] = process.env.BENCH_ADDR.split(":");
const connection = { host, port: Number(port) };

await new Worker("default", (job) => nap(job.data), { connection, concurrency, autorun: false }).run();
