// The handler of the scheduling benchmark; see bench/run/scheduling_worker.go.
import { openSync, writeSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

export const concurrency = Number(process.env.BENCH_SLOTS);

const log = openSync(process.env.BENCH_LOG, "a");
const now = () => (performance.timeOrigin + performance.now()) / 1000;

/** @param {{number: number, ms: number}} task */
export async function nap({ number, ms }) {
  const start = now();
  if (ms) await setTimeout(ms);
  writeSync(log, `${number} ${start} ${now()} ${process.pid}\n`);
}
