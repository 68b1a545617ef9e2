// A handler whose payload lists its steps, so that a correction acts as a deploy. This is also the module of its sandbox.
import { handle, steps, task } from "@rowlock/sdk";

export const type = task<string[], void>("listed");

export default handle(type, async (names) => {
  for (const name of names) await (name === "wait" ? steps.wait("go") : steps.run(name, () => {}));
});
