// A handler that fails after it has started its first step, or before any. This is also the module of its sandbox.
import { handle, Snooze, steps, task } from "@rowlock/sdk";

export const type = task<boolean, unknown>("first", { backoff: { delays: ["1h"] } });

const charge = () => Promise.reject(new Error("the response was lost"));

/** A snooze leaves no entry, so only the outcome tells the server that the step has started. */
const snoozing = () => steps.run("charge", () => Promise.reject(new Snooze("1h")));

export default handle(type, (usesSteps) =>
  usesSteps ? snoozing().catch((e) => (e instanceof Snooze ? charge() : Promise.reject(e))) : charge(),
);
