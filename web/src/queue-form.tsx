// The dialog for a queue's most common settings. The command line has all of them.

import { get, put } from "./api";
import { draftOf, joinRate, numberText, rateSettings } from "./keys/rate";
import { RateFields } from "./keys/rate-fields";
import type { Queue } from "./schema";
import { Form, show } from "./ui/dialog";
import { useEdit } from "./ui/edit";
import { Field } from "./ui/field";

export const breakerModes = { off: "Off", kind: "For each kind", key: "For each fair key" };

export const editQueue = (queue: Queue) => show((close) => <QueueForm queue={queue} close={close} />);

const fieldsOf = ({ settings: s }: Queue) => ({
  max_running: numberText(s.max_running),
  max_attempts: numberText(s.max_attempts),
  timeout_seconds: numberText(s.timeout_seconds),
  hours: numberText(s.retention_seconds / 3600),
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
  ...rateSettings(f),
});

function QueueForm({ queue, close }: { queue: Queue; close: () => void }) {
  const { name } = queue;
  const read = async () => (await get("queues/{name}", { name })).queue;
  const { values, bind, changes, edited, merge } = useEdit(queue, { what: "queue", read, fieldsOf, settingsOf });
  const run = async (request_id: string) => {
    const settings = joinRate(changes, (await merge()).settings);
    if (edited) await put("queues/{name}", { name, settings, fields: Object.keys(settings), request_id });
  };
  const field = (key: keyof typeof values, label: string, hint: string, step = "1") => (
    <Field label={label} name={key === "hours" ? "retention_seconds" : key} hint={hint}>
      <input type="number" min="0" step={step} {...bind(key)} />
    </Field>
  );
  return (
    <Form title={`Settings of ${name}`} action="Save" close={close} run={run} done="Saved">
      <div class="columns">
        {field("max_running", "Concurrency limit", "Default: unlimited")}
        {field("max_attempts", "Maximum attempts", "Default: 25")}
      </div>
      <RateFields values={values} bind={bind} otherwise="unlimited" />
      <div class="columns">
        {field("timeout_seconds", "Attempt timeout (seconds)", "Default: none", "any")}
        {field("hours", "Retention (hours)", "Default: 24", "any")}
      </div>
      <div class="columns">
        <Field label="Fairness" name="fairness" hint="A queue with a rate keeps turns">
          <select {...bind("fairness")}>
            <option value="turns">By turns</option>
            <option value="time">By time</option>
          </select>
        </Field>
        <Field label="Begun work" name="begun_first" hint="Children, woken and unblocked tasks">
          <select {...bind("begun")}>
            <option value="in order">Waits in order</option>
            <option value="first">Goes first</option>
          </select>
        </Field>
      </div>
      <Field label="Circuit breaker" name="breaker" hint="After five tasks fail in a row, the others wait until a probe succeeds">
        <select {...bind("breaker")}>
          {Object.entries(breakerModes).map(([mode, label]) => (
            <option key={mode} value={mode}>
              {label}
            </option>
          ))}
        </select>
      </Field>
      <p class="faint">
        Attempts and timeout apply to new tasks. For all settings, run <code>rowlock queue set --help</code>.
      </p>
    </Form>
  );
}
