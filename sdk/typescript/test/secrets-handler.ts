import { appendFileSync } from "node:fs";
import { Permanent, RetryAfter, StepFailed, steps, task } from "@rowlock/sdk";

export interface Case {
  name: string;
  secret: string;
  /** The file in which the handler notes what it catches. */
  notes: string;
}

/** Throws the secret in the way that the name says. */
export default async function leak({ name, secret, notes }: Case): Promise<unknown> {
  const error = new RangeError(secret);
  const step = () => steps.run("look up", () => Promise.reject(error), { maxAttempts: 2, backoff: { delays: [1] } });
  if (name === "text") throw secret;
  if (name === "invalid result") return { [secret]: new Date(Number.NaN) };
  if (name === "lossy result") return { [secret]: error };
  if (name === "changed step")
    return void (await steps.run("link", () => ({ [secret]: new URL("http://127.0.0.1/") })));
  if (name === "changed child")
    return void (await steps.spawn("child", task<unknown>("child"), { [secret]: [undefined], of: { [secret]: 1n } }));
  if (name === "chosen") throw new Error(secret, { cause: new Permanent("Your card has expired") });
  if (name === "later") throw new Error(secret, { cause: new RetryAfter("the bank is closed", 1) });
  if (name === "passed") throw new Permanent(error);
  if (name === "step") await step();
  if (name === "crash") await new Promise(() => setTimeout(() => void Promise.reject(error)));
  if (name !== "replayed") throw error;
  await step().catch((e) => appendFileSync(notes, e instanceof StepFailed ? `${e.errorType} ${e.message}\n` : "?"));
  return steps.sleep("pause", "1s");
}
