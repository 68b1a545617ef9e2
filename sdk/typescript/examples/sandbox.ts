// A handler in a child process, which is killed at its timeout.
import { Client, sandboxed, task } from "@rowlock/sdk";

const render = task<{ pages: number }, string>("render", { queue: "renders", maxAttempts: 1 });
const renderer = sandboxed(render, new URL("./handlers/render.ts", import.meta.url));

const rowlock = new Client({ logger: null });
const endless = await rowlock.enqueue(render, { pages: -1 }, { timeout: "1s" });
const report = await rowlock.enqueue(render, { pages: 3 });
await rowlock.work(renderer, { concurrency: 1, maxTasks: 2 });
console.log((await rowlock.wait(endless)).state);
console.log(await rowlock.result(report));
// Output:
// dead_letter
// 3 pages
