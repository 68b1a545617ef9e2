// A worker whose step blocks the event loop until the process is killed.
import { Client, steps, task } from "@rowlock/sdk";

const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
const order = task("order", () => steps.run("match", block));
await new Client().worker(order, { queues: process.argv[2] }).run();
