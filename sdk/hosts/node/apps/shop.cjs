// The task of every application. It writes its start and end to a ledger, and waits between them until the test opens a gate.
const { appendFileSync, existsSync } = require("node:fs");
const { setTimeout: pause } = require("node:timers/promises");
const { Client, task } = require("@rowlock/sdk");

const rowlock = new Client();

const ship = task("ship", { queue: process.env.QUEUE }, async ({ order }) => {
  appendFileSync(process.env.LEDGER, `start ${order}\n`);
  while (!existsSync(process.env.GATE)) await pause(20);
  appendFileSync(process.env.LEDGER, `end ${order}\n`);
});

/** Enqueues the order that a request's URL names, and returns the task's ID. */
async function placeOrder(url) {
  return (await rowlock.enqueue(ship, { order: Number(url.split("=")[1]) })).id;
}

async function startWorker() {
  const worker = rowlock.worker(ship, { concurrency: 2 });
  void worker.run();
  await worker.ready;
  return worker;
}

module.exports = { placeOrder, startWorker };
