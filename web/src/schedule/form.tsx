// The dialog that creates or edits a schedule.

import { useState } from "preact/hooks";
import { get, put } from "../api";
import { aboutPayload } from "../payload-text";
import { useGet } from "../query";
import { go, href } from "../route";
import type { Schedule } from "../schema";
import { GiveUpAndCostFields } from "../task/option-fields";
import { Form, show } from "../ui/dialog";
import { nameInput } from "../ui/draft";
import { conflict, useEdit } from "../ui/edit";
import { Field } from "../ui/field";
import { note } from "../ui/notes";
import { applyChanges, blank, type ScheduleFields, toFields, toSettings } from "./draft";
import { nameConflict, SchedulePreview, usePreview } from "./preview";

export const newSchedule = () => show((close) => <ScheduleForm close={close} />);
export const editSchedule = (schedule: Schedule) => show((close) => <ScheduleForm of={schedule} close={close} />);

export const overlaps: Record<string, string> = {
  skip: "Skip the new run",
  allow: "Run both",
  queue_one: "Wait for the previous run",
  replace_waiting: "Replace the previous run if it has not started",
  terminate: "Cancel the previous run",
  cancel: "Cancel the previous run and wait for it",
};
export const misfires: Record<string, string> = { fire_once: "Run the latest", skip: "Skip them", catch_up: "Catch up" };

const examples = {
  "*/15 * * * *": "Every 15 minutes",
  "0 * * * *": "Every hour",
  "0 6 * * *": "Every day at 06:00",
  "30 9 * * mon-fri": "Weekdays at 09:30",
  "0 0 1 * *": "The first day of each month",
  "@every 90s": "Every 90 seconds",
  "quartz: 0 30 8 ? * 6L": "Quartz; also spring, eventbridge, jenkins, crontab, kubernetes",
};
const zones = ["UTC", ...Intl.supportedValuesOf("timeZone").filter((z) => z !== "UTC")];

function ScheduleForm({ of, close }: { of?: Schedule; close: () => void }) {
  const [name, setName] = useState(of?.name ?? "");
  const {
    initial: first,
    values: form,
    bind,
    changes,
    merge,
  } = useEdit(of ?? blank, {
    what: "schedule",
    read: async () => (await get("schedules/{name}", { name })).schedule,
    fieldsOf: toFields,
    settingsOf: toSettings,
    dependsOn: { "spec.expression": "spec.time_zone", "spec.time_zone": "spec.expression", "task.payload": "task.kind" },
  });
  const queues = useGet("queues", { limit: 1000 }, { every: 60_000 });
  const isTask = !of || of.task !== undefined;
  const draft = applyChanges(of ?? blank, changes);
  const read = usePreview(draft, of ? "" : name);
  const run = async (request: string) => {
    const refused = of ? "" : await nameConflict(name);
    if (refused) throw new Error(refused);
    const now = of ? (await merge()).current : blank;
    if (isTask && !now.task) throw conflict("task.queue"); // it enqueues a workflow or a batch now
    const { warnings = [] } = await put("schedules/{name}", { name, schedule: applyChanges(now, changes), request_id: request });
    for (const warning of warnings) note(`Warning: ${warning}.`, true);
    if (!of) go(href(["schedules", name]));
  };
  const choice = (key: keyof ScheduleFields, names: Record<string, string>) => (
    <select {...bind(key)}>
      {Object.entries(names).map(([value, name]) => (
        <option key={value} value={value}>
          {name}
        </option>
      ))}
    </select>
  );
  return (
    <Form
      title={of ? `Edit ${of.name}` : "New schedule"}
      action={of ? "Save" : "Create"}
      close={close}
      run={run}
      done={of ? "Saved" : `Created ${name}`}
      refused={read.refused}
    >
      {!of && (
        <Field label="Name" name="name">
          <input
            {...nameInput}
            autofocus
            maxLength={128}
            placeholder="nightly-report"
            value={name}
            onInput={(e) => setName(e.currentTarget.value)}
          />
        </Field>
      )}
      <div class="columns">
        <Field label="Cron expression" name="spec.expression" hint="Minute, hour, day, month, weekday. Or a dialect, as in “quartz: …”">
          {first.expression.includes("\n") ? (
            <textarea required rows={first.expression.split("\n").length} spellcheck={false} {...bind("expression")} />
          ) : (
            <input
              required
              class="code"
              list="cron-examples"
              autocomplete="off"
              spellcheck={false}
              placeholder="30 9 * * mon-fri"
              {...bind("expression")}
            />
          )}
        </Field>
        <Field label="Time zone" name="spec.time_zone">
          <input list="time-zones" autocomplete="off" spellcheck={false} placeholder="UTC" {...bind("zone")} />
        </Field>
      </div>
      <Field label="Excluded dates" name="excluded" hint="Dates and ranges; * means every year">
        <input class="code" autocomplete="off" spellcheck={false} placeholder="2030-04-19, *-12-24..*-01-01" {...bind("excluded")} />
      </Field>
      <SchedulePreview expression={draft.spec.expression} read={read} />
      {isTask ? (
        <>
          <div class="columns">
            <Field label="Queue" name="task.queue">
              <input required list="known-queues" maxLength={128} autocomplete="off" spellcheck={false} {...bind("queue")} />
            </Field>
            <Field label="Kind" name="task.kind">
              <input maxLength={128} autocomplete="off" spellcheck={false} {...bind("kind")} />
            </Field>
          </div>
          <Field
            label="Payload"
            name="task.payload"
            hint={
              aboutPayload(of?.task?.payload ?? "", form.payload) ||
              "{{nominal_time}} and {{nominal_date}} expand to the time and date of the tick"
            }
          >
            <textarea rows={4} spellcheck={false} {...bind("payload")} />
          </Field>
        </>
      ) : (
        <p class="faint">
          To change the {of.workflow ? "workflow" : "batch"} that it enqueues, use <code>rowlock schedule put</code>.
        </p>
      )}
      <div class="columns">
        <Field label="If the previous run is unfinished" name="overlap">
          {choice("overlap", overlaps)}
        </Field>
        <Field label="Ticks missed during an outage" name="misfire">
          {choice("misfire", misfires)}
        </Field>
        {form.misfire === "catch_up" && (
          <Field label="Maximum ticks to catch up" name="misfire.catch_up_ticks">
            <input type="number" required min="1" max="1000" {...bind("catchUp")} />
          </Field>
        )}
      </div>
      <Field
        label="Deadline (minutes)"
        name="deadline_seconds"
        hint="The schedule is overdue if no run succeeds this soon after a tick. Setting a deadline also delays the report that no worker has started a run, which otherwise comes after a minute."
      >
        <input type="number" min="0" step="any" placeholder="Default" {...bind("deadline")} />
      </Field>
      <details open={Boolean(first.attempts || first.timeout || first.jitter || first.runs || first.giveUp || first.cost)}>
        <summary>More options</summary>
        <div class="columns">
          {isTask && (
            <>
              <Field label="Attempts" name="task.max_attempts" hint="Default: the queue's setting">
                <input type="number" min="0" max="65535" {...bind("attempts")} />
              </Field>
              <Field label="Timeout (seconds)" name="task.timeout_seconds" hint="Default: the queue's setting">
                <input type="number" min="0" step="any" {...bind("timeout")} />
              </Field>
            </>
          )}
          <Field label="Jitter (seconds)" name="spec.jitter_seconds" hint="Spreads out simultaneous schedules">
            <input type="number" min="0" max="86400" step="any" {...bind("jitter")} />
          </Field>
          <Field label="Maximum runs" name="max_runs" hint="Default: unlimited">
            <input type="number" min="0" {...bind("runs")} />
          </Field>
        </div>
        {isTask && <GiveUpAndCostFields bind={bind} prefix="task." />}
      </details>
      <datalist id="cron-examples">
        {Object.entries(examples).map(([e, label]) => (
          <option key={e} value={e} label={label} />
        ))}
      </datalist>
      <datalist id="time-zones">
        {zones.map((z) => (
          <option key={z} value={z} />
        ))}
      </datalist>
      <datalist id="known-queues">
        {queues.data?.queues.map((q) => (
          <option key={q.name} value={q.name} />
        ))}
      </datalist>
    </Form>
  );
}
