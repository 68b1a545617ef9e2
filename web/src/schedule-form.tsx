// The form of a schedule: a new one, or one that is there. The server reads it while it is typed, and says when it would fire.

import { useEffect, useRef, useState } from "preact/hooks";
import { anyQueue } from "./access";
import { get, put } from "./api";
import { inWords } from "./cron";
import { aboutPayload, decode, encode, indent } from "./format";
import { useGet, usePoll } from "./query";
import { go, href } from "./route";
import type { Schedule } from "./schema";
import { dayTime } from "./time";
import { When } from "./ui/basics";
import { Form, show } from "./ui/dialog";
import { about, Field } from "./ui/field";
import "./schedule-form.css";

export const newSchedule = () => show((close) => <ScheduleForm close={close} />);
export const editSchedule = (schedule: Schedule) => show((close) => <ScheduleForm of={schedule} close={close} />);

export const overlaps: Record<string, string> = {
  skip: "Skip the new one",
  allow: "Run both",
  queue_one: "Wait for the earlier one",
  terminate: "Cancel the earlier one",
  cancel: "Stop the earlier one, and wait for it",
};
export const misfires: Record<string, string> = { fire_once: "The last one fires", skip: "Skipped", catch_up: "Caught up with" };

const blank = {
  name: "",
  spec: { expression: "", time_zone: "", jitter_seconds: 0 },
  task: { queue: "", kind: "", payload: "", priority: 5, max_attempts: 0, timeout_seconds: 0 },
  misfire: { policy: "fire_once", catch_up_ticks: 0 },
  overlap: "skip",
  paused: false,
  max_runs: 0,
} as Schedule; // the server sets the other fields

/** What the form shows, as it is typed. */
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

/** A schedule with what was changed in the form. All else stays as it is, also what the form doesn't show. */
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

/** A value once it has stayed the same for a moment. */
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

/** Why a new schedule can't have a name: the API would put it in the other one's place. */
async function taken(name: string, signal?: AbortSignal): Promise<string> {
  const { schedules } = await get("schedules", { prefix: name, limit: 1 }, signal);
  return schedules[0]?.name === name ? `name ${JSON.stringify(name)} is taken: choose another one, or edit that schedule` : "";
}

const examples = ["*/15 * * * *", "0 * * * *", "0 6 * * *", "30 9 * * mon-fri", "0 0 1 * *", "@every 90s"];
const zones = ["UTC", ...Intl.supportedValuesOf("timeZone").filter((z) => z !== "UTC")];

function ScheduleForm({ of, close }: { of?: Schedule; close: () => void }) {
  const [first] = useState(() => typed(of ?? blank));
  const [form, set] = useState(first);
  const [name, setName] = useState(of?.name ?? "");
  const queues = useGet("queues", { limit: 1000 }, { every: 60_000 });
  const isTask = !of || of.task !== undefined;
  const read = useReading(changed(of ?? blank, first, form), of ? "" : name);
  const run = async (request: string) => {
    const refused = of ? "" : await taken(name);
    if (refused) throw new Error(refused);
    const now = of ? (await get("schedules/{name}", { name })).schedule : blank; // somebody may have changed it meanwhile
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
      done={of ? "Saved" : `${name} is scheduled`}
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
                ? "It is no text. Left empty, it stays as it is."
                : aboutPayload(form.payload) || "{{nominal_time}} becomes the time at which it fires"
            }
          >
            <textarea rows={4} spellcheck={false} {...bind("payload")} />
          </Field>
        </>
      ) : (
        <p class="faint">
          What it makes, {of.workflow ? "a workflow" : "a batch"}, stays as it is. <code>rowlock schedule put</code> changes it.
        </p>
      )}
      <div class="columns">
        <Field label="If the one before still runs" name="overlap">
          {choice("overlap", overlaps)}
        </Field>
        <Field label="Times missed while no server ran" name="misfire.policy">
          {choice("misfire", misfires)}
        </Field>
        {form.misfire === "catch_up" && (
          <Field label="At most so many of them" name="misfire.catch_up_ticks">
            <input type="number" required min="1" max="1000" {...bind("catchUp")} />
          </Field>
        )}
      </div>
      <details open={Boolean(first.attempts || first.timeout || first.jitter || first.runs)}>
        <summary>More</summary>
        <div class="columns">
          {isTask && (
            <>
              <Field label="Attempts" name="task.max_attempts" hint="Empty: the queue's">
                <input type="number" min="0" max="65535" {...bind("attempts")} />
              </Field>
              <Field label="Timeout in seconds" name="task.timeout_seconds" hint="Empty: the queue's, or none">
                <input type="number" min="0" step="any" {...bind("timeout")} />
              </Field>
            </>
          )}
          <Field label="Spread over seconds" name="spec.jitter_seconds" hint="So that not all fire at once">
            <input type="number" min="0" max="86400" step="any" {...bind("jitter")} />
          </Field>
          <Field label="End after so many runs" name="max_runs" hint="Empty: never">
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

interface Reading {
  times: string[]; // the last ones that are known
  zone: string; // of the schedule that has them
  refused: string; // why the server wouldn't take it
  fresh: boolean; // it is about what is typed
}

/** What the server makes of a schedule that isn't stored yet. What is still empty isn't wrong. */
function useReading(s: Schedule, newName: string): Reading {
  const name = isName(newName) ? newName : "";
  const schedule = s.task && !s.task.queue ? { ...s, task: { ...s.task, queue: anyQueue("operate") } } : s;
  const draft = s.spec.expression && JSON.stringify({ name, schedule });
  const settled = useSettled(draft);
  const { data, error } = usePoll<Omit<Reading, "fresh">>(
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

function Times({ of: expression, read }: { of: string; read: Reading }) {
  const isAbout = (...fields: string[]) => fields.some((f) => about(read.refused, f) !== undefined);
  const bad = isAbout("spec.expression", "spec.time_zone");
  const elsewhere = read.refused && !bad && !isAbout("name", "task.queue", "task.kind", "task.payload", "misfire.catch_up_ticks");
  return (
    <div class={`preview firing ${read.fresh ? "" : "stale"}`} aria-live="polite">
      {!expression.trim() ? (
        <p class="faint">The next times come here.</p>
      ) : elsewhere ? (
        <p class="error">{read.refused}</p>
      ) : bad ? (
        <p class="faint">It doesn't fire like this.</p>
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
