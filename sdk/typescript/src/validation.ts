// The servers' rules for a valid task, which the outbox and the test client apply without a server. Tests compare them with a server's.

import { MAX_SECONDS } from "./duration.js";
import { errorOf, Grpc } from "./errors.js";
import type { ApiBackoff } from "./options.js";

/** A condition under which the servers refuse a request, and their message. */
export type Rule = [isBroken: unknown, message: string];

export function enforce(rules: Rule[]): void {
  for (const [isBroken, message] of rules)
    if (isBroken) throw errorOf({ code: Grpc.INVALID_ARGUMENT, message, reason: "invalid" });
}

export function nameRule(what: "queue" | "schedule", name: string): Rule {
  const rule = "1 to 128 letters, digits, dots, underscores and hyphens, starting with a letter or digit";
  return [!/^[A-Za-z0-9][\w.-]{0,127}$/.test(name), `${JSON.stringify(name)} is not a valid ${what} name: ${rule}`];
}

/** The fields of a task in the API's form whose rules involve other fields. */
interface Options {
  queue: string;
  kind: string;
  former_kinds?: string[];
  delay_seconds?: number;
  run_at?: string;
  backoff?: ApiBackoff;
  unique_key?: string;
  unique_mode?: string;
  unique_window_seconds?: number;
  debounce_max_seconds?: number;
  singleton_key?: string;
  ordered?: boolean;
  sticky_key?: string;
  depends_on?: string[];
  dependencies?: { task_id?: string; ref?: string }[];
  batch_id?: string;
  on_failure?: { kind?: string; queue?: string };
}

/** The limits in docs/limits.md. Those of texts are in bytes. */
const TEXTS = { kind: 128, unique_key: 256, fair_key: 128, singleton_key: 256, sticky_key: 256, trace_context: 512 };
const COUNTS = { priority: 9, max_attempts: 10_000, max_worker_deaths: 100 };
const MAX_PAYLOAD = 1 << 20;
const MODES = ["unique_default", "reject", "return", "replace", "debounce"];

function textRules(field: string, text: unknown, limit: number): Rule[] {
  if (typeof text !== "string") return [[true, `${field} must be a string, not ${JSON.stringify(text)}`]];
  const size = Buffer.byteLength(text);
  return [
    [size > limit, `${field} must be at most ${limit} bytes, not ${size}`],
    [/\p{Cc}/u.test(text), `${field} has a control character, such as a newline`],
  ];
}

/** The servers also accept a number in a string. */
function numberOf(value: unknown): number {
  return typeof value === "number" || (typeof value === "string" && value.trim()) ? Number(value) : Number.NaN;
}

function countRule(field: string, value: unknown, limit: number): Rule {
  const n = numberOf(value);
  return [!Number.isInteger(n) || n < 0 || n > limit, `${field} must be 0 to ${limit}, not ${value}`];
}

function labelRules(field: string, labels: object): Rule[] {
  const entries = Object.entries(labels).filter(([, value]) => value !== undefined);
  return [
    [entries.length > 32, `${field} has ${entries.length} labels, but may have at most 32`],
    ...entries.flatMap(([key, value]): Rule[] => [
      [key === "", `${field} has an empty key`],
      ...textRules(`a key of ${field}`, key, 63),
      ...textRules(`${field}[${JSON.stringify(key)}]`, value, 256),
    ]),
  ];
}

function durationRules(message: object): Rule[] {
  return Object.entries(message)
    .filter(([field]) => field.endsWith("_seconds"))
    .map(([field, value]) => [[value].flat().some((s) => s > MAX_SECONDS), `${field} must not exceed 100 years`]);
}

function backoffRules(b: ApiBackoff): Rule[] {
  const multiplier = numberOf(b.multiplier ?? 0);
  return [
    ...durationRules(b),
    [
      b.maximum_seconds && b.maximum_seconds < (b.initial_seconds ?? 0),
      "backoff.maximum_seconds must not be below initial_seconds",
    ],
    [multiplier !== 0 && !(multiplier >= 1 && multiplier <= 1000), "backoff.multiplier must be 1 to 1000"],
    [(b.delays_seconds?.length ?? 0) > 50, "backoff.delays_seconds may have at most 50 delays"],
  ];
}

function failureRules({ kind, on_failure: handler }: Options): Rule[] {
  if (!handler) return [];
  return [
    [!handler.kind, "on_failure.kind is required: the kind of the task that handles the failure"],
    ...textRules("on_failure.kind", handler.kind, TEXTS.kind),
    [handler.kind === kind, "on_failure.kind must differ from kind: the task's own handler would run again"],
    ...textRules("on_failure.queue", handler.queue ?? "", Number.POSITIVE_INFINITY),
    ...(handler.queue ? [nameRule("queue", handler.queue)] : []),
  ];
}

/** Throws if the servers would refuse a task's options. */
export function validate(t: Options): void {
  const { delay_seconds: delay = 0, debounce_max_seconds: limit = 0 } = t;
  const given = String(t.unique_mode ?? "unique_default");
  const mode = given.trim().toLowerCase();
  const debounced = mode === "debounce";
  const payload = Buffer.byteLength(Reflect.get(t, "payload") ?? "", "base64");
  enforce([
    ...textRules("queue", t.queue ?? "", Number.POSITIVE_INFINITY),
    nameRule("queue", t.queue ?? ""),
    [payload > MAX_PAYLOAD, `payload must be at most ${MAX_PAYLOAD} bytes, not ${payload}`],
    ...Object.entries(TEXTS).flatMap(([field, most]) => textRules(field, Reflect.get(t, field) ?? "", most)),
    ...Object.entries(COUNTS).map(([field, most]) => countRule(field, Reflect.get(t, field) ?? 0, most)),
    ...["labels", "require"].flatMap((field) => labelRules(field, Reflect.get(t, field) ?? {})),
    ...(t.former_kinds ?? []).flatMap((kind) => textRules("former_kinds", kind, TEXTS.kind)),
    ...durationRules(t),
    ...backoffRules(t.backoff ?? {}),
    ...failureRules(t),
    [t.run_at && !/^(19[7-9]\d|[2-9]\d{3})-/.test(t.run_at), "run_at must be between the years 1970 and 9999"],
    [delay && t.run_at, "delay_seconds and run_at are mutually exclusive"],
    [!MODES.includes(mode), `unique_mode ${JSON.stringify(given)} is unknown: reject, return, replace or debounce`],
    [debounced && !delay, "delay_seconds is required with unique_mode debounce"],
    [debounced && t.unique_window_seconds, "unique_window_seconds cannot be combined with unique_mode debounce"],
    [limit && !debounced, "debounce_max_seconds requires unique_mode debounce"],
    [limit && limit < delay, "debounce_max_seconds must not be below delay_seconds"],
    [
      !t.unique_key && (mode !== "unique_default" || t.unique_window_seconds),
      "unique_key is required with unique_mode or unique_window_seconds",
    ],
    [t.ordered && !t.singleton_key, "singleton_key is required with ordered"],
    [t.ordered && t.sticky_key, "ordered cannot be combined with sticky_key"],
  ]);
}

/** Returns an ID as the servers write it. */
export function canonical(id: string): string {
  return id.toUpperCase().replaceAll("O", "0").replace(/[IL]/g, "1");
}

/** Throws if the servers would refuse to enqueue a task outside a workflow, whatever their state. */
export function validateNewTask(task: object): void {
  const t: Options = JSON.parse(JSON.stringify(task)); // as the servers see it, where NaN is null
  validate(t);
  const [plain, conditional] = [t.depends_on ?? [], t.dependencies ?? []];
  const ids = conditional.map((d) => d.task_id ?? "");
  enforce([
    [conditional.some((d) => "ref" in d), "after, afterFailure and afterEnd apply only in a workflow: use dependsOn"],
    [!Array.isArray(plain), "depends_on must be an array"],
    [plain.length + ids.length > 100, "a task may have at most 100 parents"],
    ...[...plain, ...ids, ...((t.batch_id ?? "") === "" ? [] : [t.batch_id])].map(
      (id): Rule => [
        typeof id !== "string" || !/^[0-9A-FILO][0-9A-TV-Z]{12}$/i.test(id),
        `${JSON.stringify(id)} is not the ID of a task or batch`,
      ],
    ),
  ]);
  const listed = new Set(["0".repeat(13), ...plain.map(canonical)]); // only depends_on may repeat an ID
  for (const id of ids) {
    enforce([[listed.has(canonical(id)), `the parent ${id} is zero or is listed twice`]]);
    listed.add(canonical(id));
  }
}
