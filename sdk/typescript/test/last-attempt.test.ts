// `isLastAttempt` and the `final` argument of the event `failed` agree with the server and the test client.
import assert from "node:assert/strict";
import { it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { type Client, handle, sandboxed, steps, task } from "@rowlock/sdk";
import { type AttemptOptions, runTask, TestClient } from "@rowlock/sdk/testing";
import answer from "./last-attempt-handler.ts";
import { crash, serverForFile } from "./server.ts";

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

const asking = task<unknown, void>("asking", { maxAttempts: 2, backoff: { delays: [1] } });
const inline = handle(asking, answer);

it("tells a handler, also in a sandbox and in the test client", { timeout: 120_000 }, async () => {
  const double = new TestClient();
  const inSandbox = sandboxed(asking, new URL("./last-attempt-handler.ts", import.meta.url));
  for (const [c, run] of [
    [client, () => client.work(inline, { maxTasks: 3, stopOn: [] })],
    [client, () => client.work(inSandbox, { maxTasks: 3, stopOn: [] })],
    [double, () => double.run(inline, { scheduled: true })],
  ] as const) {
    const { id } = await c.enqueue(asking, null);
    await run();
    const { state, errors } = await c.get(id);
    const answers = errors.map((e) => e.message?.split("\n")[0]);
    assert.deepEqual(answers, ["false false", "true false", "true true"]);
    assert.equal(state, "dead_letter");
  }
});

it("counts the task's attempts, while the event also knows a step's final failure", { timeout: 120_000 }, async () => {
  const failing = task("failing", { queue: "failing" }, () => steps.run("a", () => assert.fail(), { maxAttempts: 1 }));
  const { id } = await client.enqueue(failing, undefined);
  const answers: unknown[] = [];
  const worker = client.worker(failing, { maxTasks: 1, stopOn: [] });
  worker.on("failed", (t, _, final) => answers.push(t.isLastAttempt, final));
  await worker.run();
  assert.deepEqual(answers, [false, true]);
  assert.equal((await client.get(id)).state, "dead_letter");
});

it("follows the options of runTask", async () => {
  const cases: [AttemptOptions, string][] = [
    [{}, "false false"],
    [{ attempt: 2 }, "true false"],
    [{ attempt: 2, workerDeaths: 1 }, "false false"],
    [{ maxAttempts: 1 }, "true true"],
    [{ isLastAttempt: true }, "true true"],
  ];
  for (const [options, want] of cases)
    assert.equal(String((await runTask(inline, null, options)).error), `Error: ${want}`);
});
