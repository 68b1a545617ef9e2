// Common uses that must compile.
import { Client, RowlockError, steps, task } from "@rowlock/sdk";

const client = new Client();
const count = task("count", (n: number) => n);
const greet = task("greet", (name: string) => name);
await client.enqueueMany([count.of(1), greet.of("Ada")]);
export const result: number = await client.result("id", { type: count });
client.worker(count).on("failed", (t, _error, final) => console.log(t.attempt, final));
export const codeOf = (e: unknown) => RowlockError.is(e) && !RowlockError.is(e, "conflict") && e.code;

// Steps infer their types.
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
export const flow = task("flow", async () => {
  const value = await steps.run("a", async () => ({ at: new Date() }));
  const cursor = await steps.checkpoint("cursor", 0);
  await cursor.save(1);
  // @ts-expect-error: the cursor is a number
  await cursor.save("1");
  // @ts-expect-error: the payload is a number
  await steps.spawn("wrong", count, "1");
  const pair = await steps.all([steps.spawn("n", count, 1), await steps.spawn("s", greet.of("Ada"))]);
  const list = await steps.all([1, 2].map((n) => steps.spawn(`n${n}`, count, n)));
  const winner = await steps.first("race", [steps.signal<boolean>("go"), steps.timer("late", "1h")]);
  const signal = winner.kind === "signal" ? await winner.result() : false;
  const all = { value, pair, list, signal };
  true satisfies Same<typeof all, { value: { at: Date }; pair: [number, string]; list: number[]; signal: boolean }>;
  return all;
});
