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

/** An unchanged expression keeps the order of its lines. */
function joinExpression({ expression, excluded }: ScheduleFields, stored: string): string {
  const old = splitExpression(stored);
  if (expression === old.expression && excluded === old.excluded) return stored;
  return expression.trim() + (excluded.trim() && `\nexcept ${excluded.trim()}`);
}

/** The text of the form's fields. */
export const toFields = (s: Schedule = blank) => ({
  name: s.name,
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

/** The parts of a schedule that the fields stand for. They keep what the form does not show. */
export const toSettings = (f: ScheduleFields, s: Schedule = blank) => ({
  spec: { ...s.spec, expression: joinExpression(f, s.spec.expression), time_zone: f.zone.trim(), jitter_seconds: Number(f.jitter) },
  task: s.task && {
    ...s.task,
    queue: readName(f.queue),
    kind: readName(f.kind),
    payload: editedPayload(s.task.payload ?? "", f.payload),
    max_attempts: Number(f.attempts),
    timeout_seconds: Number(f.timeout),
    give_up_after_seconds: optionalNumber(f.giveUp),
    cost: optionalNumber(f.cost),
  },
  overlap: f.overlap,
  misfire: { ...s.misfire, policy: f.misfire, catch_up_ticks: f.misfire === "catch_up" ? Number(f.catchUp) : 0 },
  max_runs: Number(f.runs),
  deadline_seconds: optionalNumber(f.deadline, 60) ?? 0,
});

/** The command of an imported crontab entry, without the crontab's variables. */
export function commandOf({ task }: Schedule): string | undefined {
  if (task?.kind !== "command") return undefined;
  try {
    return JSON.parse(decode(task.payload ?? "") ?? "").command.replace(/^(export \w+=('[^']*'|\\'|[^\s';\\])*; )+/, "");
  } catch {
    return undefined; // The payload is encrypted, redacted or not an entry.
  }
}
