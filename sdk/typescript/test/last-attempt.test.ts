// The `final` argument of the event `failed` agrees with the server and the test client, over all short histories.
import assert from "node:assert/strict";
import { it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { type Client, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { crash, serverForFile } from "./server.js";

const { client } = await serverForFile({ config: { logger: null } });

const LETTERS = [..."fswkr"];
const SCRIPTS = ["f", "k"].flatMap((a) => LETTERS.flatMap((b) => LETTERS.map((c) => a + b + c)));

/** Runs each script until it is a dead letter, and again after a retry. Returns the values of `final` in both rounds, by script. */
async function finals(client: Client, deaths: readonly string[]): Promise<Map<string, boolean[]>[]> {
  const failures = new Map<string, number>();
  // Each attempt acts out one letter, and fails. "s" records a step, and "w" sleeps. "k" forgets a step in a checkpoint with a new
  // value, and "r" with the same value.
  const act = task("act", { backoff: { delays: [1] }, maxWorkerDeaths: 9 }, async (script: string) => {
    const done = failures.get(script) ?? 0;
    for (const [i, letter] of [...script.slice(0, done + 1)].entries()) {
      if (letter === "s") await steps.run(`s${i}`, () => 1);
      else if (letter === "w") await steps.sleep(`w${i}`, 5);
      else if (letter !== "f" && i === done) {
        const cursor = await steps.checkpoint("c", 0);
        const value = cursor.value + Number(letter === "k");
        await steps.run("x", () => 1);
        await cursor.save(value, { forget: "x" });
      }
    }
    failures.set(script, done + 1);
    throw new Error("failed");
  });
  const scripts = new Map<string, string>();
  for (const [i, script] of SCRIPTS.entries())
    scripts.set((await client.enqueue(act, script, { queue: `q.${script}`, maxAttempts: 2 + (i % 2) })).id, script);
  for (const script of deaths) await crash(client, `q.${script}`);

  const rounds: Map<string, boolean[]>[] = [];
  let events = 0;
  const worker = client.worker(act, { queues: ["q.*"], concurrency: 16, stopOn: [] });
  worker.on("failed", ({ id }, _, final) => {
    events++;
    rounds
      .at(-1)
      ?.get(scripts.get(id) as string)
      ?.push(final);
  });
  const end = worker.run();
  for (const isRetry of [false, true]) {
    rounds.push(new Map(SCRIPTS.map((script) => [script, []])));
    if (isRetry) for (const id of scripts.keys()) await client.retry(id);
    for (const id of scripts.keys()) while ((await client.get(id)).state !== "dead_letter") await pause(5);
    while (events < [...failures.values()].reduce((a, b) => a + b)) await pause(5);
  }
  await worker.stop();
  await end;
  return rounds;
}

it("calls only the last failure final, on the server and in the test client", { timeout: 120_000 }, async () => {
  const deaths = SCRIPTS.filter((_, i) => i % 3 === 0);
  const real = await finals(client, deaths);
  const double = await finals(new TestClient(), []);
  const wrong = [...real, ...double].map((round) => [...round].filter(([, f]) => f.indexOf(true) !== f.length - 1));
  assert.deepEqual(wrong, [[], [], [], []]);
  const different = SCRIPTS.filter((s) => !deaths.includes(s) && real[0]?.get(s)?.length !== double[0]?.get(s)?.length);
  assert.deepEqual(different, []);
});
