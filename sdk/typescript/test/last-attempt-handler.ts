import { type RunningTask, steps } from "@rowlock/sdk";

/** Fails with the answers before and after a step, which it first reaches in the second attempt. */
export default async function answer(_: unknown, t: RunningTask): Promise<void> {
  const before = t.isLastAttempt;
  if (t.attempt >= 2) await steps.run("work", () => 1);
  throw new Error(`${before} ${t.isLastAttempt}`);
}
