// Handlers that report what they see of a step's backoff and of other waits. This is also the module of their sandbox.
import { handle, steps, task } from "@rowlock/sdk";

export const type = task<{ name: string; run: string }, string[]>("watchful", { backoff: { delays: ["1h"] } });

const failed = new Set<string>();
const failOnce = (key: string): void => {
  if (failed.delete(key)) return;
  failed.add(key);
  throw new Error("503");
};

/** Each call suspends its task once, and then succeeds. */
export const calls: Record<string, () => Promise<unknown>> = {
  run: () => steps.run("flaky", failOnce),
  shield: () => steps.shield(() => steps.run("flaky", failOnce)),
  candidate: async () => (await steps.candidate("flaky", failOnce)).result(),
  all: () => steps.all([steps.candidate("flaky", failOnce), steps.candidate("sound", () => {})]),
  first: () => steps.first("race", [steps.candidate("flaky", failOnce), steps.timer("long", "30d")]),
  sleep: () => steps.sleep("nap", "1h"),
};

/** What the handlers of each run have seen in all their attempts. */
const seen = new Map<string, string[]>();

export default handle(type, async ({ name, run }) => {
  const events = seen.get(run) ?? [];
  seen.set(run, events);
  const call = async (): Promise<void> => {
    try {
      await calls[name]?.();
    } catch (e) {
      events.push(`catch ${Object(e).constructor.name}`);
      throw e;
    } finally {
      events.push("finally");
    }
  };
  const results = await Promise.allSettled([call(), steps.run("other", () => {})]);
  events.push(results.map((result) => result.status).join());
  return events;
});
