// The dialog for one fair key's own limits.

import { get, post } from "../api";
import { count } from "../format";
import { nameText } from "../name";
import { rateText } from "../queue-marks";
import type { FairKey, Queue } from "../schema";
import { Form, show } from "../ui/dialog";
import { numberText } from "../ui/draft";
import { useEdit } from "../ui/edit";
import { NumberField } from "../ui/field";
import { draftOf, rateOf } from "./rate";
import { RateFields } from "./rate-fields";

export const limitKey = (queue: Queue, key: FairKey) => show((close) => <LimitForm queue={queue} of={key} close={close} />);

function LimitForm({ queue: { name, settings: s }, of: key, close }: { queue: Queue; of: FairKey; close: () => void }) {
  const { values, bind, save } = useEdit(key, {
    what: "key",
    read: async () => (await get("queues/{name}/keys", { name, fair_key: key.key })).keys[0],
    fieldsOf: (k) => ({ name: nameText(k.key), max_running: numberText(k.max_running), ...draftOf(k.rate) }),
    settingsOf: (f) => ({ max_running: Number(f.max_running), rate: rateOf(f) ?? {} }), // an empty rate restores the queue's
  });
  const write = (limits: object) => post("queues/{name}:limit", { name, keys: [{ fair_key: key.key, ...limits }] });
  const run = () => save(write, () => `Saved the limits of ${values.name}`);
  return (
    <Form title={`Limits of ${values.name}`} action="Save" close={close} run={run}>
      <NumberField
        label="Concurrency limit"
        name="max_running"
        hint={`Default: ${s.key_max_running ? count(s.key_max_running) : "unlimited"}`}
        {...bind("max_running")}
      />
      <RateFields values={values} bind={bind} otherwise={s.key_rate?.tasks ? rateText(s.key_rate) : "unlimited"} />
      <p class="faint">The limits on the whole queue still apply.</p>
    </Form>
  );
}
