// The values that the servers leave out of a response, and so the test client too.
import type { Entry } from "../steps/store.js";
import type { Stored } from "./records.js";

// What a finished task keeps of its journal, in bytes.

/** The limit for one value. */
const MAX_VALUE = 256;
/** The limit for one checkpoint, and for all of them. */
const MAX_CHECKPOINT = 128 << 10;
const MAX_CHECKPOINTS = 1 << 20;

/** Returns the number of bytes that base64 stands for. */
export function sizeOf(base64 = ""): number {
  return Buffer.byteLength(base64, "base64");
}

/** Returns a task as the response to a query has it. */
export function shown(task: Stored, query: URLSearchParams): object {
  return query.get("omit_payload") === "true" ? withoutValues(task) : task;
}

/** Returns a task without its payload, its result and the details of its errors. */
export function withoutValues(task: Stored): object {
  const errors = task.errors.map(({ detail: _, ...error }) => error);
  return { ...task, payload: "", payload_bytes: sizeOf(task.payload), result: "", errors };
}

/** Returns the entries of a task's journal as the response to a query has them. */
export function shownEntries(task: Stored, entries: Entry[], query: URLSearchParams): Entry[] {
  if (query.get("omit_values") === "true") return omitValues(entries, (entry) => sizeOf(entry.value) > 0);
  if (task.state !== "completed" && task.state !== "cancelled") return entries;

  const kept = keptCheckpoints(entries);
  return omitValues(entries, (entry) => sizeOf(entry.value) > MAX_VALUE && !kept.has(entry));
}

function omitValues(entries: Entry[], isOmitted: (entry: Entry) => boolean): Entry[] {
  return entries.map((entry) => (isOmitted(entry) ? { ...entry, value: "", value_omitted: true } : entry));
}

/** Returns the checkpoints whose large values a finished task keeps. The smaller ones come first. */
function keptCheckpoints(entries: Entry[]): Set<Entry> {
  const large = entries.filter((entry) => entry.kind === "checkpoint" && sizeOf(entry.value) > MAX_VALUE);
  large.sort((a, b) => sizeOf(a.value) - sizeOf(b.value));

  const kept = new Set<Entry>();
  let total = 0;
  for (const checkpoint of large) {
    const size = sizeOf(checkpoint.value);
    total += size;
    if (size > MAX_CHECKPOINT || total > MAX_CHECKPOINTS) break;
    kept.add(checkpoint);
  }
  return kept;
}
