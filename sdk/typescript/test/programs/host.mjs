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
const client = new Client({ logger: null });
const worker = client.worker(hold, { queues: queue });
const listen = () => createServer().listen(0, "127.0.0.1");

const hosts = {
  server() {
    listen();
    void worker.run();
  },
  async script() {
    await worker.run();
    await pause(2_500); // fixed wait: a cleanup that takes longer than a server is given
    console.log("cleaned up");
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
      await pause(2_500); // fixed wait: as above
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
