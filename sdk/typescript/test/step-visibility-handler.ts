// A handler that fails in its first step, or before any. This is also the module of its sandbox.
import { handle, steps, task } from "@rowlock/sdk";

export const type = task<boolean, unknown>("first", { backoff: { delays: ["1h"] } });

const charge = () => Promise.reject(new Error("the response was lost"));

export default handle(type, (usesSteps) => (usesSteps ? steps.step("charge", charge) : charge()));
