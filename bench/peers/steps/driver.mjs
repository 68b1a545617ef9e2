// The part of the benchmark that is the same for every system. steps.go describes the arguments and the output.
import { readFileSync } from "node:fs";

const [seconds, callers, ...lengths] = process.argv.slice(2).map(Number);
const padding = "x".repeat(180);
let executed = 0;

export const concurrency = callers;

/** @typedef {{ steps: number, padding: string }} Input */

/**
 * The handler: a chain of steps, each of which depends on the one before.
 * @param {Input} input
 * @param {(name: string, fn: () => Promise<number>) => Promise<number>} step
 */
export async function chain({ steps }, step) {
  let total = 0;
  for (let i = 0; i < steps; i++) {
    total = await step(`step-${i}`, async () => {
      executed++;
      return total + 1;
    });
  }
  return total;
}

/** @param {string} name an installed package */
export function versionOf(name) {
  return JSON.parse(readFileSync(new URL(`node_modules/${name}/package.json`, import.meta.url), "utf8")).version;
}

/**
 * Runs concurrent callers that each submit one run at a time. Returns runs per second and the median latency in milliseconds.
 * @param {(input: Input) => Promise<number>} run
 * @param {number} steps
 * @param {number} count the number of callers
 * @param {number} duration in seconds
 */
async function measure(run, steps, count, duration) {
  const latencies = [];
  const start = performance.now();
  executed = 0;
  const caller = async () => {
    for (let now = start; now < start + duration * 1000; ) {
      const result = await run({ steps, padding });
      if (result !== steps) throw new Error(`a run of ${steps} steps returned ${result}`);
      const before = now;
      now = performance.now();
      latencies.push(now - before);
    }
  };
  await Promise.all(Array.from({ length: count }, caller));
  const rate = (latencies.length * 1000) / (performance.now() - start);
  if (executed !== latencies.length * steps) throw new Error(`${latencies.length} runs executed ${executed} steps`);
  return { rate, latency: latencies.sort((a, b) => a - b)[latencies.length >> 1] };
}

/**
 * @param {string} version
 * @param {(input: Input) => Promise<number>} run submits a run and returns its result
 */
export async function drive(version, run) {
  await measure(run, lengths[0], callers, 1.5 * seconds); // warms up the JIT compiler and the connections
  const figures = [];
  for (const steps of lengths) {
    const { rate } = await measure(run, steps, callers, seconds);
    const { latency } = await measure(run, steps, 1, seconds / 2);
    figures.push({ rate, latency });
  }
  console.log(JSON.stringify({ version: `${version} on Node.js ${process.versions.node}`, figures }));
  process.exit(0);
}
