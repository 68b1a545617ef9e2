// The answer of `patched` is recorded as a step whose name ends in PATCH_SUFFIX. All SDKs use this form. Such a marker is not work: it can
// be written in the middle of a replay, so it confirms no failure, sends no held save, and has no place in the order of results.
import { decodeRecorded } from "../values/recorded.js";
import { Permanent } from "../worker/errors.js";
import type { Flow } from "./flow.js";
import { MAX_NAME } from "./journal.js";
import { PATCH_SUFFIX } from "./store.js";

/** Returns the recorded answer for a change of the handler's code, or else decides and records it. */
export function patched(flow: Flow, name: string): Promise<boolean> {
  const { journal, order, patches } = flow;
  return flow.run(async () => {
    journal.checkName("patch", name, MAX_NAME - PATCH_SUFFIX.length);
    const answer = patches.get(name) ?? answerOf(flow, name + PATCH_SUFFIX);
    patches.set(name, answer);
    // Other branches get no result meanwhile, because they would not overtake this one in a replay.
    return order.during(answer).finally(() => patches.delete(name));
  });
}

async function answerOf({ journal, replay }: Flow, name: string): Promise<boolean> {
  const marker = journal.get("step", name);
  if (!marker) {
    const answer = !replay.isBehind;
    const value = journal.encode("step", name, answer);
    const written = await journal.write({ kind: "step", name, value });
    journal.put({ ...written, plain: value });
    return answer;
  }
  replay.reach(marker);
  const answer = decodeRecorded(await journal.open(marker));
  if (typeof answer === "boolean") return answer;
  return journal.abort(new Permanent(`step ${JSON.stringify(name)} is not the answer of patched: rename the patch`));
}
