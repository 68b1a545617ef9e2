// A handler whose step "answer" streams text. This is also the module of its sandbox.
import { once } from "node:events";
import { existsSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { handle, Permanent, steps, task } from "@rowlock/sdk";

/** A gate is a file, which the test creates once it has read the text so far. */
export const type = task<{ how: keyof typeof handlers; gate: string }>("answer", { backoff: { delays: [1] } });

async function pass(gate: string): Promise<void> {
  while (!existsSync(gate)) await pause(10);
}

async function answer(gate: string): Promise<Date> {
  for (const text of ["Grüß ", null, undefined, "", "🚣"[0]]) steps.stream(text);
  await pass(`${gate}1`);
  steps.stream(`${"🚣"[1]} again`);
  await pass(`${gate}2`);
  return new Date(0);
}

const handlers = {
  plain: (gate: string) => steps.run("answer", () => answer(gate)),
  flaky: (gate: string) =>
    steps.run("answer", async () => {
      if (existsSync(`${gate}0`)) return answer(gate);
      steps.stream("wrong");
      await pass(`${gate}0`);
      throw new Error("503");
    }),
  async turns(gate: string) {
    const turn = await steps.checkpoint("turn", 0);
    if (turn.value === 0) {
      await steps.run("answer", () => {});
      await turn.save(1, { forget: "answer" });
    }
    await steps.run("answer", () => answer(gate));
  },
  /** An abandoned function writes before the next step does. */
  async overdue(gate: string) {
    let written: Promise<unknown> | undefined;
    const slow = () =>
      (written = once(steps.abortSignal(), "abort")
        .then(() => pause(0))
        .then(() => steps.stream("late")));
    await steps.run("slow", slow, { timeout: 10, maxAttempts: 1 }).catch(() => {});
    await steps.run("answer", async () => (await written) ?? answer(gate));
  },
  verbose: (gate: string) =>
    steps.run("answer", () => {
      for (let i = 0; i < 4; i++) steps.stream("€".repeat(100_000));
      steps.stream("x"); // it would fit
      return pass(`${gate}1`);
    }),
  step_failed: () => steps.run("answer", () => Promise.reject(new Permanent("refused"))),
  task_ended: () => {},
  value_omitted: () => steps.run("answer", () => "x".repeat(1000)),
};

export default handle(type, async ({ how, gate }) => {
  steps.stream("outside a step");
  await handlers[how](gate);
});
