// An application with a worker. Its queue's name begins with the kind of host. A task runs until the process receives SIGUSR2.
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as pause } from "node:timers/promises";
import { Client, task } from "@rowlock/sdk";

const queue = process.argv[2];
const hold = task("hold", async (_, t) => {
  const finish = once(process, "SIGUSR2");
  t.progress(1);
  await finish;
});
let warned = console.log;
const client = new Client({ logger: { warn: (text) => text.includes("exitTimeout") && warned(text), info() {} } });
const worker = client.worker(hold, { queues: queue, exitTimeout: queue.endsWith("limited") ? 100 : undefined });
const listen = () => createServer().listen(0, "127.0.0.1");

const hosts = {
  server() {
    listen();
    worker.run().catch(console.error);
  },
  async script() {
    const server = listen();
    await worker.run().catch(console.error);
    await new Promise((resolve) => {
      warned = resolve; // at the time when a host that does not await its worker is ended
    });
    await pause(100); // fixed wait: to check that the process does not end
    server.close();
    console.log("cleaned up");
  },
  // The task never finishes.
  async stuck() {
    await client.worker(hold, { queues: queue, gracePeriod: 1, exitTimeout: "10m" }).run();
    await pause(2_500); // fixed wait: longer than the default for a handler that is still running
    process.exit(7);
  },
  async awaiting() {
    listen();
    await worker.run();
  },
  // Another worker neither listens to signals nor is stopped by the application.
  interval() {
    setInterval(() => {}, 1_000);
    void client.work(hold, { queues: "other", stopOn: [] });
    void worker.run();
  },
  reload() {
    process.on("SIGHUP", () => console.log("reloaded"));
    void worker.run();
  },
  hook() {
    const server = listen();
    process.once("SIGTERM", async () => {
      await worker.stop();
      await pause(2_500); // fixed wait: to check that the process does not end
      server.close();
      process.exitCode = 7;
    });
    void worker.run();
  },
  exit() {
    process.on("SIGTERM", () => process.exit(7));
    void worker.run();
  },
};
await hosts[queue.split("-")[0]]();
