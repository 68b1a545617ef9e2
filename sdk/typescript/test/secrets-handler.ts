import { appendFileSync } from "node:fs";
import { Permanent, RetryAfter, StepFailed, steps } from "@rowlock/sdk";

export interface Case {
  name: string;
  secret: string;
  /** The file in which the handler notes what it catches. */
  notes: string;
}

/** Throws the secret in the way that the name says. */
export default async function leak({ name, secret, notes }: Case): Promise<void> {
  const error = new RangeError(secret);
  const step = () => steps.run("look up", () => Promise.reject(error), { maxAttempts: 2, backoff: { delays: [1] } });
  if (name === "text") throw secret;
  if (name === "chosen") throw new Error(secret, { cause: new Permanent("Your card has expired") });
  if (name === "later") throw new Error(secret, { cause: new RetryAfter("the bank is closed", 1) });
  if (name === "passed") throw new Permanent(error);
  if (name === "step") await step();
  if (name === "crash") await new Promise(() => setTimeout(() => void Promise.reject(error)));
  if (name !== "replayed") throw error;
  await step().catch((e) => appendFileSync(notes, e instanceof StepFailed ? `${e.errorType} ${e.message}\n` : "?"));
  await steps.sleep("pause", "1s");
}
