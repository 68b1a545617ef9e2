// The handlers of testdata/journals.json, whose requests were made by 0.11.0 with `steps.step` in place of `steps.run`.
import { setTimeout as pause } from "node:timers/promises";
import type * as sdk from "@rowlock/sdk";

class Declined extends Error {
  readonly code = "card_declined";
  readonly details = { retry: false };
}

/** `ran` notes a call of a step's function. It throws the error while the journal is recorded, and later returns the name. */
type Ran = (name: string, error?: unknown) => string;

export function handlers({ steps, Permanent }: Pick<typeof sdk, "steps" | "Permanent">, ran: Ran) {
  const dataOf = (e: sdk.StepFailed) => [e.name, e.message, e.errorType, e.code, e.details];
  return {
    async signal() {
      const reserved = await steps.run("reserve", () => ({ by: ran("reserve"), at: new Date(7) }));
      const errors = [
        await steps.run("card", () => ran("card", new Declined("declined"))).catch(dataOf),
        await steps.run("bank", () => ran("bank", new Permanent(new RangeError("closed")))).catch(dataOf),
        await steps.run("slow", () => pause(200, ran("slow")), { timeout: 20 }).catch(dataOf),
      ];
      await steps.run("ask", () => ran("ask"));
      await steps.wait("go");
      return [reserved.at.getTime(), errors, await steps.run("ship", () => ran("ship"))];
    },

    async backoff() {
      await steps.run("reserve", () => ran("reserve"));
      return steps.run("pay", () => ran("pay", new Error("down")), { maxAttempts: 3, backoff: { delays: [1000] } });
    },

    // The task has failed, and the retry has reopened the failure. Nothing depends on it.
    async independent() {
      const upload = steps.run("upload", () => ran("upload", new Error("down")));
      await Promise.allSettled([upload, pause(100).then(() => steps.run("index", () => ran("index")))]);
      return upload;
    },

    // The same, but the failure has been compensated.
    async compensated() {
      try {
        return await steps.run("capture", () => ran("capture", new Error("down")));
      } finally {
        await steps.run("release", () => ran("release"));
      }
    },
  };
}
