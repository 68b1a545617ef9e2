// The dialog that creates or edits an alert.

import { put } from "./api";
import { findInList } from "./listing";
import { readName } from "./name";
import { OwnerNote } from "./owner";
import type { Alert } from "./schema";
import { Form, show } from "./ui/dialog";
import { listProblem, namesIn, optionalNumber, optionalText } from "./ui/draft";
import { useEdit } from "./ui/edit";
import { NameField, NumberField, SelectField, TextField } from "./ui/field";

export const newAlert = () => show((close) => <AlertForm close={close} />);
export const editAlert = (alert: Alert) => show((close) => <AlertForm alert={alert} close={close} />);

const formats = { json: "JSON", slack: "Slack", alertmanager: "Alertmanager", pagerduty: "PagerDuty" };

const fieldsOf = (alert: Alert | undefined) => ({
  name: alert?.name ?? "",
  queues: alert?.queues.join(", ") ?? "",
  schedules: alert?.schedules.join(", ") ?? "",
  rate: optionalText(alert?.failure_rate, 0.01),
  age: optionalText(alert?.age_seconds, 60),
  dead: alert?.dead_letters ?? "",
  warnings: alert?.queue_warnings ? "on" : "off",
  output: alert?.omit_output === false ? "send" : "omit",
  format: alert?.format ?? "json",
  url: "",
});

const settingsOf = (f: ReturnType<typeof fieldsOf>) => ({
  queues: namesIn(f.queues),
  schedules: namesIn(f.schedules),
  failure_rate: optionalNumber(f.rate, 0.01),
  age_seconds: optionalNumber(f.age, 60),
  dead_letters: optionalNumber(f.dead)?.toString(),
  queue_warnings: f.warnings === "on",
  omit_output: f.output === "omit",
  format: f.format,
  url: readName(f.url),
});

const read = (name: string) => findInList("alerts", (a) => a.name === name);

function AlertForm({ alert, close }: { alert?: Alert; close: () => void }) {
  const { name, stored, shown, values, bind, changes, save } = useEdit(alert, { what: "alert", read, fieldsOf, settingsOf });
  // PutAlert replaces the whole alert.
  const run = () => save((changes, etag) => put("alerts/{name}", { name, ...settingsOf(shown), ...changes, etag }));
  const keepsURL = stored && (values.url !== "" || !("url" in changes)); // an attempt whose response was lost may have replaced it
  return (
    <Form title={alert ? `Edit ${name}` : "New alert"} action={alert ? "Save" : "Create"} close={close} run={run}>
      <OwnerNote of={stored} />
      <div class="columns">
        {!alert && <NameField {...bind("name")} />}
        <TextField
          label="Queues"
          name="queues"
          placeholder="All, or billing.*, mail"
          problem={listProblem(values.queues)}
          {...bind("queues")}
        />
      </div>
      <p>The alert fires for any of these conditions. Set at least one.</p>
      <div class="columns">
        <NumberField label="Failure rate (%)" name="failure_rate" scale={0.01} hint="Over ten minutes" fractions zero {...bind("rate")} />
        <NumberField label="Wait time (minutes)" name="age_seconds" scale={60} hint="Of a pending task" fractions zero {...bind("age")} />
        <NumberField label="Dead letters" name="dead_letters" hint="0 fires on the first" zero {...bind("dead")} />
      </div>
      <SelectField
        label="Queue warnings"
        name="queue_warnings"
        hint="A batch fails, all attempts fail or a kind's breaker is open for 15 minutes, or handlers hang for 30"
        options={{ off: "Off", on: "On" }}
        {...bind("warnings")}
      />
      <TextField
        label="Schedules"
        name="schedules"
        hint="Names or patterns; * means all"
        placeholder="None, or nightly-*"
        problem={listProblem(values.schedules)}
        {...bind("schedules")}
      />
      <TextField
        label="Webhook URL"
        name="url"
        hint={keepsURL ? `Leave empty to keep ${stored.webhook}` : "The URL is a secret and is not shown again."}
        required={!keepsURL}
        {...bind("url")}
      />
      <SelectField label="Format" name="format" options={formats} {...bind("format")} />
      <SelectField
        label="Errors and output of tasks"
        name="omit_output"
        hint="They can contain secrets"
        options={{ omit: "Omit", send: "Send to the webhook" }}
        {...bind("output")}
      />
    </Form>
  );
}
