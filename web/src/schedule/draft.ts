// Converts between a schedule and the fields of its form.

import { decode } from "../format";
import { nameText, readName } from "../name";
import { editedPayload, payloadText } from "../payload-text";
import type { Schedule } from "../schema";
import { numberText, optionalNumber } from "../ui/draft";

export const blank = {
  name: "",
  spec: { expression: "", time_zone: "", jitter_seconds: 0 },
  task: { queue: "", kind: "", payload: "", priority: 5, max_attempts: 0, timeout_seconds: 0 },
  misfire: { policy: "fire_once", catch_up_ticks: 0 },
  overlap: "skip",
  paused: false,
  max_runs: 0,
  deadline_seconds: 0,
} as Schedule; // the server sets the other fields

/** Separates the "except" lines of an expression from the others. */
function splitExpression(expression: string): { expression: string; excluded: string } {
  const lines = expression.split("\n");
  const except = /^\s*except\s+/i;
  const dates = lines.filter((line) => except.test(line)).map((line) => line.replace(except, "").trim());
  return { expression: lines.filter((line) => !except.test(line)).join("\n"), excluded: dates.join(", ") };
}

const joinExpression = (expression: string, excluded: string) => expression.trim() + (excluded.trim() && `\nexcept ${excluded.trim()}`);

/** The text of the form's fields. */
export const toFields = (s: Schedule) => ({
  ...splitExpression(s.spec.expression),
  zone: s.spec.time_zone,
  queue: s.task?.queue ?? "",
  kind: nameText(s.task?.kind ?? ""),
  payload: payloadText(s.task?.payload ?? ""),
  attempts: numberText(s.task?.max_attempts),
  timeout: numberText(s.task?.timeout_seconds),
  giveUp: numberText(s.task?.give_up_after_seconds),
  cost: numberText(s.task?.cost),
  overlap: s.overlap,
  misfire: s.misfire?.policy ?? "fire_once",
  catchUp: numberText(s.misfire?.catch_up_ticks),
  jitter: numberText(s.spec.jitter_seconds),
  runs: numberText(s.max_runs),
  deadline: numberText(s.deadline_seconds, 60),
});
type ScheduleFields = ReturnType<typeof toFields>;

/** The settings that the fields stand for, by their names in the API. */
export const toSettings = (f: ScheduleFields, s: Schedule) => ({
  "spec.expression": f.expression.trim(),
  excluded: f.excluded.trim(),
  "spec.time_zone": f.zone.trim(),
  "spec.jitter_seconds": Number(f.jitter),
  "task.queue": readName(f.queue),
  "task.kind": readName(f.kind),
  "task.payload": editedPayload(s.task?.payload ?? "", f.payload),
  "task.max_attempts": Number(f.attempts),
  "task.timeout_seconds": Number(f.timeout),
  "task.give_up_after_seconds": optionalNumber(f.giveUp),
  "task.cost": optionalNumber(f.cost),
  overlap: f.overlap,
  misfire: { policy: f.misfire, catch_up_ticks: f.misfire === "catch_up" ? Number(f.catchUp) : 0 },
  max_runs: Number(f.runs),
  deadline_seconds: optionalNumber(f.deadline, 60) ?? 0,
});
type ScheduleSettings = ReturnType<typeof toSettings>;

/** Applies changed settings to a schedule. Everything else is kept, including fields that the form does not show. */
export function applyChanges(s: Schedule, changes: Partial<ScheduleSettings>): Schedule {
  const or = <K extends keyof ScheduleSettings, T>(name: K, old: T) => (name in changes ? (changes[name] as ScheduleSettings[K]) : old);
  const old = splitExpression(s.spec.expression);
  const expression = joinExpression(or("spec.expression", old.expression), or("excluded", old.excluded));
  return {
    ...s,
    spec: {
      ...s.spec,
      expression: "spec.expression" in changes || "excluded" in changes ? expression : s.spec.expression,
      time_zone: or("spec.time_zone", s.spec.time_zone),
      jitter_seconds: or("spec.jitter_seconds", s.spec.jitter_seconds),
    },
    ...(s.task && {
      task: {
        ...s.task,
        queue: or("task.queue", s.task.queue),
        kind: or("task.kind", s.task.kind),
        payload: or("task.payload", s.task.payload),
        max_attempts: or("task.max_attempts", s.task.max_attempts),
        timeout_seconds: or("task.timeout_seconds", s.task.timeout_seconds),
        give_up_after_seconds: or("task.give_up_after_seconds", s.task.give_up_after_seconds),
        cost: or("task.cost", s.task.cost),
      },
    }),
    overlap: or("overlap", s.overlap),
    misfire: { ...s.misfire, ...changes.misfire },
    max_runs: or("max_runs", s.max_runs),
    deadline_seconds: or("deadline_seconds", s.deadline_seconds),
  };
}

/** The command of an imported crontab entry, without the crontab's variables. */
export function commandOf({ task }: Schedule): string | undefined {
  if (task?.kind !== "command") return undefined;
  try {
    return JSON.parse(decode(task.payload ?? "") ?? "").command.replace(/^(export \w+=('[^']*'|\\'|[^\s';\\])*; )+/, "");
  } catch {
    return undefined; // The payload is encrypted, redacted or not an entry.
  }
}
