// The dialog that creates or edits an alert.

import { get, put } from "./api";
import type { Alert } from "./schema";
import { Form, show } from "./ui/dialog";
import { nameInput, namesIn, useDraft } from "./ui/draft";
import { useEdit } from "./ui/edit";
import { Field } from "./ui/field";

export const newAlert = () => show((close) => <AlertForm close={close} />);
export const editAlert = (alert: Alert) => show((close) => <AlertForm alert={alert} close={close} />);

const toText = (n: number | undefined, scale: number) => (n === undefined ? "" : String(Number((n * scale).toPrecision(12))));
const toNumber = (text: string, scale: number) => (text === "" ? undefined : Number(text) * scale);

async function findAlert(name: string, cursor = ""): Promise<Alert | undefined> {
  const { alerts, next_cursor } = await get("alerts", { limit: 1000, cursor });
  return alerts.find((a) => a.name === name) ?? (next_cursor ? findAlert(name, next_cursor) : undefined);
}

const fieldsOf = (alert: Alert | undefined) => ({
  queues: alert?.queues.join(", ") ?? "",
  schedules: alert?.schedules.join(", ") ?? "",
  rate: toText(alert?.failure_rate, 100),
  age: toText(alert?.age_seconds, 1 / 60),
  dead: alert?.dead_letters ?? "",
  warnings: alert?.queue_warnings ? "on" : "off",
  output: alert?.omit_output === false ? "send" : "omit",
  format: alert?.format ?? "json",
  url: "",
});

const settingsOf = (f: ReturnType<typeof fieldsOf>) => ({
  queues: namesIn(f.queues),
  schedules: namesIn(f.schedules),
  failure_rate: toNumber(f.rate, 1 / 100),
  age_seconds: toNumber(f.age, 60),
  dead_letters: f.dead || undefined,
  queue_warnings: f.warnings === "on",
  omit_output: f.output === "omit",
  format: f.format,
  url: f.url,
});

/** PutAlert replaces the whole alert, so what was not changed is sent as it is stored. */
function storedSettings({ queues, schedules, failure_rate, age_seconds, dead_letters, queue_warnings, format, omit_output }: Alert) {
  return { queues, schedules, failure_rate, age_seconds, dead_letters, queue_warnings, format, omit_output };
}

function AlertForm({ alert, close }: { alert?: Alert; close: () => void }) {
  const named = useDraft({ name: alert?.name ?? "" });
  const { name } = named.values;
  const read = () => findAlert(name);
  const { bind, changes, merge } = useEdit(alert, { what: "alert", read, fieldsOf, settingsOf });
  const run = async () => {
    if (!alert && (await read())) throw new Error(`name ${JSON.stringify(name)} is already in use`);
    const stored = alert && storedSettings((await merge()).current);
    await put("alerts/{name}", { name, ...stored, ...changes });
  };
  return (
    <Form
      title={alert ? `Edit ${alert.name}` : "New alert"}
      action={alert ? "Save" : "Create"}
      close={close}
      run={run}
      done={`Saved ${name}`}
    >
      <div class="columns">
        {!alert && (
          <Field label="Name" name="name">
            <input {...nameInput} autofocus {...named.bind("name")} />
          </Field>
        )}
        <Field label="Queues" name="queues">
          <input autocomplete="off" placeholder="All, or billing.*, mail" {...bind("queues")} />
        </Field>
      </div>
      <p>The alert fires for any of these conditions. Set at least one.</p>
      <div class="columns">
        <Field label="Failure rate (%)" name="failure_rate" hint="Over ten minutes">
          <input type="number" min="0" max="100" step="any" {...bind("rate")} />
        </Field>
        <Field label="Wait time (minutes)" name="age_seconds" hint="Of a pending task">
          <input type="number" min="0" step="any" {...bind("age")} />
        </Field>
        <Field label="Dead letters" name="dead_letters" hint="0 fires on the first">
          <input type="number" min="0" {...bind("dead")} />
        </Field>
      </div>
      <Field
        label="Queue warnings"
        name="queue_warnings"
        hint="A batch fails, all attempts fail or a kind's breaker is open for 15 minutes, or handlers hang for 30"
      >
        <select {...bind("warnings")}>
          <option value="off">Off</option>
          <option value="on">On</option>
        </select>
      </Field>
      <Field label="Schedules" name="schedules" hint="Names or patterns; * means all">
        <input autocomplete="off" placeholder="None, or nightly-*" {...bind("schedules")} />
      </Field>
      <Field
        label="Webhook URL"
        name="url"
        hint={alert ? `Leave empty to keep ${alert.webhook}` : "The URL is a secret and is not shown again."}
      >
        <input type="url" required={!alert} autocomplete="off" {...bind("url")} />
      </Field>
      <Field label="Format" name="format">
        <select {...bind("format")}>
          <option value="json">JSON</option>
          <option value="slack">Slack</option>
          <option value="alertmanager">Alertmanager</option>
          <option value="pagerduty">PagerDuty</option>
        </select>
      </Field>
      <Field label="Errors and output of tasks" name="omit_output" hint="They can contain secrets">
        <select {...bind("output")}>
          <option value="omit">Omit</option>
          <option value="send">Send to the webhook</option>
        </select>
      </Field>
    </Form>
  );
}
