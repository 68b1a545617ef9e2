// The API uses snake_case, strings for 64-bit numbers, RFC 3339 times and durations in seconds, and includes empty fields. The SDK uses
// camelCase, Dates and milliseconds, and omits empty fields.

import { RowlockError } from "./errors.js";

/** Fields whose keys are the user's. */
const MAPS = new Set(["labels", "require", "fair_weights", "task_ids", "details"]);
/** 64-bit identifiers, which stay strings. */
const NAMES = new Set(["token", "session_id", "producer_id", "sequence"]);
const TIMES = /(^|_)(at|until)$|^next_times$|^state_time$/;

/** Converts a message of the API to the SDK's form. */
export function fromApi(message: object): Record<string, unknown> {
  const out: Record<string, unknown> = {};
  for (const [key, value] of Object.entries(message)) {
    if (value === null || value === "" || value === "unspecified") continue;
    if (key.endsWith("_seconds")) out[camel(key.slice(0, -"_seconds".length))] = inMilliseconds(value);
    else out[camel(key)] = MAPS.has(key) ? value : valueFromApi(key, value);
  }
  return out;
}

function valueFromApi(key: string, value: unknown): unknown {
  if (Array.isArray(value)) return value.map((v) => valueFromApi(key, v));
  if (typeof value === "object" && value !== null) return fromApi(value);
  if (typeof value !== "string") return value;
  if (TIMES.test(key)) return new Date(value);
  return !NAMES.has(key) && COUNTS.has(key) ? Number(value) : value;
}

/** The API's other 64-bit numbers. */
const COUNTS = new Set(
  `tasks visited matched last_index index applied_index term running revision failed expected dead_letter waiting total tasks_total
  state_bytes skipped size scheduled retention_tasks retention_bytes pending max_tasks max_bytes log_bytes live_tasks live_bytes
  history_tasks history_bytes groups_total failed_attempts_total entries enqueued_total disk_size_bytes disk_reserve_bytes
  used_bytes budget_bytes cluster_budget_bytes save_number held dependency_failed key_held outdated history_limit_bytes
  disk_free_bytes dropped_bytes deleted completed_total completed commit_index checkpoint_index changed cancelled_total cancelled blocked`.split(
    /\s+/,
  ),
);

function inMilliseconds(value: unknown): unknown {
  return Array.isArray(value) ? value.map(inMilliseconds) : toMilliseconds(Number(value));
}

/** Converts the API's seconds. Rounding to microseconds removes the error of the multiplication. */
export function toMilliseconds(seconds: number): number {
  return Math.round(seconds * 1e6) / 1e3;
}

/** The names of the API's fields in the SDK's form. */
const camelNames = new Map<string, string>();

function camel(key: string): string {
  let name = camelNames.get(key);
  if (name === undefined) {
    name = key.replace(/_([a-z0-9])/g, (_, letter: string) => letter.toUpperCase());
    if (camelNames.size < 1_000) camelNames.set(key, name);
  }
  return name;
}

/** Encodes query parameters, omitting undefined ones. */
export function query(parameters: Record<string, string | number | boolean | readonly string[] | undefined>): string {
  const q = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value === undefined) continue;
    for (const v of Array.isArray(value) ? value : [value]) q.append(name, String(v));
  }
  const text = q.toString();
  return text ? `?${text}` : "";
}

/** Adds parameters to a path, which may already have some. */
export function withQuery(path: string, parameters: Parameters<typeof query>[0]): string {
  return path + query(parameters).replace("?", path.includes("?") ? "&" : "?");
}

/** Encodes a name as a path segment. */
export function part(name: string): string {
  return encodeURIComponent(name);
}

/** Like `part`, for a call that deletes, cancels or backfills. A missing name must not select the queue or schedule "undefined". */
export function requiredPart(what: string, name: string): string {
  if ((name ?? "") === "") throw new RowlockError("invalid", `the name or ID of ${what} is missing`);
  return part(name);
}
