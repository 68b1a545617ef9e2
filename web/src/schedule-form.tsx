// The dialog that creates or edits a schedule. The server validates the input as it is typed and returns the next run times.

import { useEffect, useRef, useState } from "preact/hooks";
import { anyQueue } from "./access";
import { get, put } from "./api";
import { inWords } from "./cron";
import { aboutPayload, decode, encode } from "./format";
import { useGet, usePoll } from "./query";
import { go, href } from "./route";
import type { Schedule } from "./schema";
import { dayTime } from "./time";
import { When } from "./ui/basics";
import { Form, show } from "./ui/dialog";
import { about, Field } from "./ui/field";
import { indent } from "./viewer/json";
import "./schedule-form.css";

export const newSchedule = () => show((close) => <ScheduleForm close={close} />);
export const editSchedule = (schedule: Schedule) => show((close) => <ScheduleForm of={schedule} close={close} />);

export const overlaps: Record<string, string> = {
  skip: "Skip the new run",
  allow: "Run both",
  queue_one: "Wait for the previous run",
  terminate: "Cancel the previous run",
  cancel: "Cancel the previous run and wait for it",
};
export const misfires: Record<string, string> = { fire_once: "Run the latest", skip: "Skip them", catch_up: "Catch up" };

const blank = {
  name: "",
  spec: { expression: "", time_zone: "", jitter_seconds: 0 },
  task: { queue: "", kind: "", payload: "", priority: 5, max_attempts: 0, timeout_seconds: 0 },
  misfire: { policy: "fire_once", catch_up_ticks: 0 },
  overlap: "skip",
  paused: false,
  max_runs: 0,
} as Schedule; // the server sets the other fields

/** The text of the form's fields. */
const typed = (s: Schedule) => ({
  expression: s.spec.expression,
  zone: s.spec.time_zone,
  queue: s.task?.queue ?? "",
  kind: s.task?.kind ?? "",
  payload: indent(decode(s.task?.payload ?? "") ?? ""),
  attempts: text(s.task?.max_attempts),
  timeout: text(s.task?.timeout_seconds),
  overlap: s.overlap,
  misfire: s.misfire?.policy ?? "fire_once",
  catchUp: text(s.misfire?.catch_up_ticks),
  jitter: text(s.spec.jitter_seconds),
  runs: text(s.max_runs),
});
type Typed = ReturnType<typeof typed>;
const text = (n: number | undefined) => (n ? String(n) : "");

/** Applies the changed fields to a schedule. Everything else is kept, including fields that the form does not show. */
function changed(s: Schedule, from: Typed, to: Typed): Schedule {
  const is = <T,>(key: keyof Typed, value: T, old: T): T => (to[key] === from[key] ? old : value);
  return {
    ...s,
    spec: {
      ...s.spec,
      expression: is("expression", to.expression.trim(), s.spec.expression),
      time_zone: is("zone", to.zone.trim(), s.spec.time_zone),
      jitter_seconds: is("jitter", Number(to.jitter), s.spec.jitter_seconds),
    },
    ...(s.task && {
      task: {
        ...s.task,
        queue: is("queue", to.queue.trim(), s.task.queue),
        kind: is("kind", to.kind.trim(), s.task.kind),
        payload: is("payload", encode(to.payload), s.task.payload),
        max_attempts: is("attempts", Number(to.attempts), s.task.max_attempts),
        timeout_seconds: is("timeout", Number(to.timeout), s.task.timeout_seconds),
      },
    }),
    overlap: is("overlap", to.overlap, s.overlap),
    misfire: {
      ...s.misfire,
      policy: is("misfire", to.misfire, s.misfire?.policy),
      catch_up_ticks: to.misfire === "catch_up" ? is("catchUp", Number(to.catchUp), s.misfire?.catch_up_ticks ?? 0) : 0,
    },
    max_runs: is("runs", Number(to.runs), s.max_runs),
  };
}

/** Debounces a value. */
function useSettled<T>(value: T): T {
  const [settled, set] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => set(value), 200);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

const nameRule = "[A-Za-z0-9][A-Za-z0-9._\\-]*";
const isName = (text: string) => new RegExp(`^${nameRule}$`).test(text);

/** Returns an error message if the name is in use: the API would replace that schedule. */
async function taken(name: string, signal?: AbortSignal): Promise<string> {
  const { schedules } = await get("schedules", { prefix: name, limit: 1 }, signal);
  return schedules[0]?.name === name ? `name ${JSON.stringify(name)} is already in use` : "";
}

const examples = ["*/15 * * * *", "0 * * * *", "0 6 * * *", "30 9 * * mon-fri", "0 0 1 * *", "@every 90s"];
const zones = ["UTC", ...Intl.supportedValuesOf("timeZone").filter((z) => z !== "UTC")];

function ScheduleForm({ of, close }: { of?: Schedule; close: () => void }) {
  const [first] = useState(() => typed(of ?? blank));
  const [form, set] = useState(first);
  const [name, setName] = useState(of?.name ?? "");
  const queues = useGet("queues", { limit: 1000 }, { every: 60_000 });
  const isTask = !of || of.task !== undefined;
  const read = usePreview(changed(of ?? blank, first, form), of ? "" : name);
  const run = async (request: string) => {
    const refused = of ? "" : await taken(name);
    if (refused) throw new Error(refused);
    const now = of ? (await get("schedules/{name}", { name })).schedule : blank; // it may have changed since the form opened
    await put("schedules/{name}", { name, schedule: changed(now, first, form), request_id: request });
    if (!of) go(href(["schedules", name]));
  };
  const bind = (key: keyof Typed) => ({
    value: form[key],
    onInput: ({ currentTarget: { value } }: { currentTarget: { value: string } }) => set((now) => ({ ...now, [key]: value })),
  });
  const choice = (key: keyof Typed, names: Record<string, string>) => (
    <select {...bind(key)}>
      {Object.entries(names).map(([value, name]) => (
        <option key={value} value={value}>
          {name}
        </option>
      ))}
    </select>
  );
  const binary = Boolean(of?.task?.payload) && !first.payload;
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
            required
            autofocus
            maxLength={128}
            pattern={nameRule}
            title="Letters, digits, dots, underscores and hyphens"
            autocomplete="off"
            placeholder="nightly-report"
            value={name}
            onInput={(e) => setName(e.currentTarget.value)}
          />
        </Field>
      )}
      <div class="columns">
        <Field label="Cron expression" name="spec.expression" hint="Minute, hour, day, month, weekday">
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
      <Times of={form.expression} read={read} />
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
              binary && !form.payload
                ? "The payload is binary. Leave this empty to keep it."
                : aboutPayload(form.payload) || "{{nominal_time}} expands to the time of the tick"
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
        <Field label="Ticks missed during an outage" name="misfire.policy">
          {choice("misfire", misfires)}
        </Field>
        {form.misfire === "catch_up" && (
          <Field label="Maximum ticks to catch up" name="misfire.catch_up_ticks">
            <input type="number" required min="1" max="1000" {...bind("catchUp")} />
          </Field>
        )}
      </div>
      <details open={Boolean(first.attempts || first.timeout || first.jitter || first.runs)}>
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
      </details>
      <datalist id="cron-examples">
        {examples.map((e) => (
          <option key={e} value={e} label={inWords(e)} />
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

interface Preview {
  times: string[]; // the latest that the server returned
  zone: string; // of those times
  refused: string; // the validation error
  fresh: boolean; // whether the preview matches the current input
}

/** Validates the schedule with a dry run. Fields that are still empty are not errors. */
function usePreview(s: Schedule, newName: string): Preview {
  const name = isName(newName) ? newName : "";
  const schedule = s.task && !s.task.queue ? { ...s, task: { ...s.task, queue: anyQueue("operate") } } : s;
  const draft = s.spec.expression && JSON.stringify({ name, schedule });
  const settled = useSettled(draft);
  const { data, error } = usePoll<Omit<Preview, "fresh">>(
    settled ? ["schedule preview", settled] : null,
    async (signal) => {
      const { name, schedule } = JSON.parse(settled) as { name: string; schedule: Schedule };
      const read = await put("schedules/{name}", { name: schedule.name || name || "new", schedule, dry_run: true }, signal);
      return { times: read.schedule.next_times, zone: read.schedule.spec.time_zone || "UTC", refused: name && (await taken(name, signal)) };
    },
    { every: 600_000 },
  );
  const last = useRef({ times: [] as string[], zone: "UTC" });
  if (data) last.current = data;
  const same = draft === settled;
  return {
    times: last.current.times,
    zone: last.current.zone,
    refused: (same && (error?.message ?? data?.refused)) || "",
    fresh: same && Boolean(data || error),
  };
}

function Times({ of: expression, read }: { of: string; read: Preview }) {
  const isAbout = (...fields: string[]) => fields.some((f) => about(read.refused, f) !== undefined);
  const bad = isAbout("spec.expression", "spec.time_zone");
  const elsewhere = read.refused && !bad && !isAbout("name", "task.queue", "task.kind", "task.payload", "misfire.catch_up_ticks");
  return (
    <div class={`preview firing ${read.fresh ? "" : "stale"}`} aria-live="polite">
      {!expression.trim() ? (
        <p class="faint">The next run times appear here.</p>
      ) : elsewhere ? (
        <p class="error">{read.refused}</p>
      ) : bad ? (
        <p class="faint">No preview: the expression or time zone is invalid.</p>
      ) : (
        <>
          <p>
            <b>{inWords(expression)}</b>
            {!expression.startsWith("@every") && `, ${read.zone}`}
          </p>
          <ol class="times">
            {read.times.slice(0, 3).map((t) => (
              <li key={t}>
                <span>{dayTime(t, read.zone)}</span> <When at={t} />
              </li>
            ))}
          </ol>
        </>
      )}
    </div>
  );
}
