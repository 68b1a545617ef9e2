// The dialog for a queue's most common settings. The command line has all of them.

import { get, put } from "./api";
import { duration } from "./format";
import { draftOf, rateOf } from "./keys/rate";
import { RateFields } from "./keys/rate-fields";
import { OwnerNote } from "./owner";
import type { Queue } from "./schema";
import { Form, show } from "./ui/dialog";
import { numberText } from "./ui/draft";
import { useEdit } from "./ui/edit";
import { NumberField, SelectField } from "./ui/field";

export const breakerModes = { off: "Off", kind: "For each kind", key: "For each fair key" };
const fairness = { turns: "By turns", time: "By time" };
const begun = { "in order": "Waits in order", first: "Goes first" };

export const editQueue = (queue: Queue) => show((close) => <QueueForm queue={queue} close={close} />);

const fieldsOf = ({ name, settings: s }: Queue) => ({
  name,
  max_running: numberText(s.max_running),
  max_attempts: numberText(s.max_attempts),
  timeout_seconds: numberText(s.timeout_seconds),
  hours: numberText(Number((s.retention_seconds / 3600).toFixed(4))), // an unchanged field is not saved, so it can be rounded
  fairness: s.fairness ?? "turns",
  begun: s.begun_first ? "first" : "in order",
  breaker: s.breaker ?? "off",
  ...draftOf(s.rate),
});

const settingsOf = (f: ReturnType<typeof fieldsOf>) => ({
  max_running: Number(f.max_running),
  max_attempts: Number(f.max_attempts),
  timeout_seconds: Number(f.timeout_seconds),
  retention_seconds: Number(f.hours) * 3600,
  fairness: f.fairness,
  begun_first: f.begun === "first",
  breaker: f.breaker,
  rate: rateOf(f),
});

const read = async (name: string) => (await get("queues/{name}", { name })).queue;

function QueueForm({ queue, close }: { queue: Queue; close: () => void }) {
  const { name, stored, values, bind, save } = useEdit(queue, { what: "queue", read, fieldsOf, settingsOf });
  const run = () => save((settings, etag) => put("queues/{name}", { name, settings, fields: Object.keys(settings), etag }));
  return (
    <Form title={`Settings of ${name}`} action="Save" close={close} run={run}>
      <OwnerNote of={stored} />
      <div class="columns">
        <NumberField label="Concurrency limit" name="max_running" hint="Default: unlimited" {...bind("max_running")} />
        <NumberField label="Maximum attempts" name="max_attempts" hint="Default: 25" {...bind("max_attempts")} />
      </div>
      <RateFields values={values} bind={bind} otherwise="unlimited" />
      <div class="columns">
        <NumberField label="Attempt timeout (seconds)" name="timeout_seconds" hint="Default: none" fractions {...bind("timeout_seconds")} />
        <NumberField
          label="Retention (hours)"
          name="retention_seconds"
          scale={3600}
          hint={Number(values.hours) > 0 ? duration(Number(values.hours) * 3600) : "Default: 24"}
          fractions
          {...bind("hours")}
        />
      </div>
      <div class="columns">
        <SelectField label="Fairness" name="fairness" hint="A queue with a rate keeps turns" options={fairness} {...bind("fairness")} />
        <SelectField label="Begun work" name="begun_first" hint="Children, woken and unblocked tasks" options={begun} {...bind("begun")} />
      </div>
      <SelectField
        label="Circuit breaker"
        name="breaker"
        hint="After five tasks fail in a row, the others wait until a probe succeeds"
        options={breakerModes}
        {...bind("breaker")}
      />
      <p class="faint">
        Attempts and timeout apply to new tasks. For all settings, run <code>rowlock queue set --help</code>.
      </p>
    </Form>
  );
}
