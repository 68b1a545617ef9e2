// The rules of sdk/conformance/combine.json, in fake time.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { it, mock } from "node:test";
import { setImmediate as settle } from "node:timers/promises";

// The SDK keeps the timers that it finds when it is loaded.
mock.timers.enable({ apis: ["setTimeout"] });
syncBuiltinESMExports();
const { combine, Permanent, RetryAfter, Snooze, Stopped } = await import("@rowlock/sdk");
const internal = (path: string) => import(new URL(`../dist/esm/${path}.js`, import.meta.url).href);
const { asCurrent } = await internal("worker/running");
const { connect } = await internal("worker/surroundings");
const { outcomeOf } = await internal("worker/outcome");
let now = 0;
(await internal("clock")).performance.now = () => now;

interface Step {
  add?: string;
  stop?: string;
  timeout?: number;
  return?: string;
  throw?: string;
  with?: string[];
  error?: string;
  pass?: number;
  attempt?: number;
  max_attempts?: number;
  worker_deaths?: number;
  fair_key?: string;
  then?: string[];
}

interface Rule {
  name: string;
  size: number;
  wait?: number;
  calls?: number;
  key?: boolean;
  nothing?: boolean;
  concurrency?: number;
  steps: Step[];
}

const ERRORS: Record<string, Error> = {
  error: new Error("bad"),
  permanent: new Permanent("bad"),
  snooze: new Snooze("7s"),
  retry_after: new RetryAfter("bad", "7s"),
};

function describeError(error: unknown): string {
  if (error instanceof Stopped) return "stopped";
  const outcome = outcomeOf(error);
  if (outcome.kind === "snoozed") return `snoozed ${outcome.delay / 1000}`;
  if (outcome.permanent) return "permanent";
  return outcome.retryAfter ? `retry after ${outcome.retryAfter / 1000}` : "failed";
}

async function play({ size, wait, calls, key, concurrency = 16, steps }: Rule): Promise<void> {
  const events: string[] = [];
  const stops = new Map<string, AbortController>();
  const running = new Map<string, (end: Step) => void>();
  const options = { size, wait, calls, key: key ? (item: string) => item.charAt(0) : undefined };
  const submit = combine(options, async (items: string[], { signal }) => {
    const name = items.join(" ");
    events.push(`call ${name}`);
    signal.onabort = () => events.push(`abort ${name}`);
    const end = await new Promise<Step>((resolve) => running.set(name, resolve));
    if (end.error) throw ERRORS[end.error];
    return end.with?.map((value) => ERRORS[value] ?? value) as (string | Error)[];
  });

  function add(item: string, { attempt = 1, max_attempts = 25, worker_deaths = 0, fair_key, timeout = 0 }: Step): void {
    const deadline = timeout ? now + timeout : Number.POSITIVE_INFINITY;
    const controller = new AbortController();
    stops.set(item, controller);
    const task = connect({ attempt, workerDeaths: worker_deaths, fairKey: fair_key, timeout, parents: [] }, undefined, {
      concurrency,
      signal: controller.signal,
      log: () => events.push("warning"),
      journal: () => ({ isLastAttempt: attempt - worker_deaths >= max_attempts, deadline }),
    });
    asCurrent(task, async () => {
      const result = await submit(item).catch(describeError);
      events.push(`${item}: ${result ?? "nothing"}`);
    });
  }

  for (const [i, step] of steps.entries()) {
    for (const item of step.add?.split(" ") ?? []) add(item, step);
    for (const item of step.stop?.split(" ") ?? []) stops.get(item)?.abort(new Stopped("cancelled"));
    running.get(step.return ?? step.throw ?? "")?.(step);
    now += step.pass ?? 0;
    mock.timers.tick(step.pass ?? 0);
    await settle();
    assert.deepEqual(events.splice(0).sort(), step.then?.sort() ?? [], `step ${i + 1}`);
  }
}

const { rules } = JSON.parse(readFileSync("../conformance/combine.json", "utf8")) as { rules: Rule[] };
assert.ok(rules.length > 0);
for (const rule of rules) it(rule.name, () => play(rule));
