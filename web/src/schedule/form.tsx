// The dialog that creates or edits a schedule.

import { get, put } from "../api";
import { useQueues } from "../listing";
import { OwnerNote } from "../owner";
import { aboutPayload } from "../payload-text";
import { go, href } from "../route";
import type { Schedule } from "../schema";
import { GiveUpAndCostFields } from "../task/option-fields";
import { Form, show } from "../ui/dialog";
import { useEdit } from "../ui/edit";
import { NameField, NumberField, SelectField, TextField } from "../ui/field";
import { note } from "../ui/notes";
import { blank, toFields, toSettings } from "./draft";
import { SchedulePreview, usePreview } from "./preview";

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

/** It asks the list first, because a name that is free is no error. */
async function findSchedule(name: string): Promise<Schedule | undefined> {
  const { schedules } = await get("schedules", { prefix: name, limit: 1 });
  return schedules[0]?.name === name ? (await get("schedules/{name}", { name })).schedule : undefined;
}

function ScheduleForm({ of, close }: { of?: Schedule; close: () => void }) {
  const edit = useEdit(of, { what: "schedule", read: findSchedule, fieldsOf: toFields, settingsOf: toSettings });
  const { name, stored = blank, shown: first, values: form, bind } = edit;
  const queues = useQueues().items;
  const isTask = stored.task !== undefined;
  const draft = { ...stored, ...edit.changes, etag: undefined };
  const read = usePreview(draft, of ? "" : name, edit.isTaken);
  const run = async () => {
    // The stored schedule brings its declaration, which a put without one would remove.
    const saved = await edit.save((changes, etag) => put("schedules/{name}", { name, schedule: { ...stored, ...changes, name, etag } }));
    for (const warning of saved?.warnings ?? []) note(`Warning: ${warning}.`, true);
    if (!of) go(href(["schedules", name]));
  };
  const lines = Math.max(...[first, form].map((f) => f.expression.split("\n").length));
  return (
    <Form title={of ? `Edit ${of.name}` : "New schedule"} action={of ? "Save" : "Create"} close={close} run={run} refused={read.refused}>
      <OwnerNote of={stored} />
      {!of && <NameField placeholder="nightly-report" {...bind("name")} />}
      <div class="columns">
        <TextField
          label="Cron expression"
          name="spec.expression"
          hint="Minute, hour, day, month, weekday. Or a dialect, as in “quartz: …”"
          required
          rows={lines > 1 ? lines : undefined}
          class="code"
          list="cron-examples"
          placeholder="30 9 * * mon-fri"
          {...bind("expression")}
        />
        <TextField label="Time zone" name="spec.time_zone" list="time-zones" placeholder="UTC" {...bind("zone")} />
      </div>
      <TextField
        label="Excluded dates"
        name="spec.expression.except"
        hint="Dates and ranges; * means every year"
        class="code"
        placeholder="2030-04-19, *-12-24..*-01-01"
        {...bind("excluded")}
      />
      <SchedulePreview expression={draft.spec.expression} read={read} />
      {isTask ? (
        <>
          <div class="columns">
            <TextField label="Queue" name="task.queue" required list="known-queues" {...bind("queue")} />
            <TextField label="Kind" name="task.kind" {...bind("kind")} />
          </div>
          <TextField
            label="Payload"
            name="task.payload"
            hint={
              aboutPayload(stored.task?.payload ?? "", form.payload) ||
              "{{nominal_time}} and {{nominal_date}} expand to the time and date of the tick"
            }
            rows={4}
            {...bind("payload")}
          />
        </>
      ) : (
        <p class="faint">
          To change the {stored.workflow ? "workflow" : "batch"} that it enqueues, use <code>rowlock schedule put</code>.
        </p>
      )}
      <div class="columns">
        <SelectField label="If the previous run is unfinished" name="overlap" options={overlaps} {...bind("overlap")} />
        <SelectField label="Ticks missed during an outage" name="misfire" options={misfires} {...bind("misfire")} />
        <NumberField
          label="Maximum ticks to catch up"
          name="misfire.catch_up_ticks"
          required
          conditional
          needs={form.misfire !== "catch_up" && "“Catch up”"}
          {...bind("catchUp")}
        />
      </div>
      <NumberField
        label="Deadline (minutes)"
        name="deadline_seconds"
        scale={60}
        hint="The schedule is overdue if no run succeeds this soon after a tick. Setting a deadline also delays the report that no worker has started a run, which otherwise comes after a minute."
        fractions
        placeholder="Default"
        {...bind("deadline")}
      />
      <details open={Boolean(first.attempts || first.timeout || first.jitter || first.runs || first.giveUp || first.cost)}>
        <summary>More options</summary>
        <div class="columns">
          {isTask && (
            <>
              <NumberField label="Attempts" name="task.max_attempts" hint="Default: the queue's setting" {...bind("attempts")} />
              <NumberField
                label="Timeout (seconds)"
                name="task.timeout_seconds"
                hint="Default: the queue's setting"
                fractions
                {...bind("timeout")}
              />
            </>
          )}
          <NumberField
            label="Jitter (seconds)"
            name="spec.jitter_seconds"
            hint="Spreads out simultaneous schedules"
            fractions
            zero
            {...bind("jitter")}
          />
          <NumberField label="Maximum runs" name="max_runs" hint="Default: unlimited" {...bind("runs")} />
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
        {queues?.map((q) => (
          <option key={q.name} value={q.name} />
        ))}
      </datalist>
    </Form>
  );
}
