// The dialog for one fair key's own limits.

import { post } from "../api";
import { count } from "../format";
import { rateText } from "../queue-marks";
import type { FairKey, Queue } from "../schema";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { Field } from "../ui/field";
import { draftOf, numberText, rateOf, rateParts } from "./rate";
import { RateFields } from "./rate-fields";

export const limitKey = (queue: Queue, key: FairKey) => show((close) => <LimitForm queue={queue} of={key} close={close} />);

function LimitForm({ queue: { name, settings: s }, of: key, close }: { queue: Queue; of: FairKey; close: () => void }) {
  const { values, changed, bind } = useDraft({ max_running: numberText(key.max_running), ...draftOf(key.rate) });
  const run = async (request_id: string) => {
    const max_running = changed("max_running") ? Number(values.max_running) : undefined;
    const rate = rateParts.some(changed) ? (rateOf(values) ?? {}) : undefined;
    if (max_running === undefined && !rate) return;
    await post("queues/{name}:limit", { name, keys: [{ fair_key: key.key, max_running, rate }], request_id });
  };
  return (
    <Form title={`Limits of ${key.key}`} action="Save" close={close} run={run} done="Saved">
      <Field label="Concurrency limit" hint={`Default: ${s.key_max_running ? count(s.key_max_running) : "unlimited"}`}>
        <input type="number" min="0" step="1" {...bind("max_running")} />
      </Field>
      <RateFields values={values} bind={bind} otherwise={s.key_rate?.tasks ? rateText(s.key_rate) : "unlimited"} />
      <p class="faint">The limits on the whole queue still apply.</p>
    </Form>
  );
}
