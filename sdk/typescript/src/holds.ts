// Holds and the limits of single fair keys, and their forms in the API.
import { inspect } from "node:util";
import { fromApi } from "./api.js";
import type { CallOptions } from "./call.js";
import type { Duration } from "./duration.js";
import { RowlockError } from "./errors.js";
import { requireName } from "./unknown-options.js";

/** The tasks of a queue that a hold covers: those of a fair key, those without one, those of a kind, or all. */
export type HoldTarget = { fairKey: string } | { noFairKey: true } | { kind: string } | { wholeQueue: true };

/** The options of `queues.hold`. */
export interface HoldOptions extends CallOptions {
  /** Default: until the hold is lifted. */
  duration?: Duration | undefined;
  /** Up to 256 bytes. Everyone who may observe the queue can read it. */
  reason?: string | undefined;
}

/** A hold on some tasks of a queue. */
export interface Hold {
  target: HoldTarget;
  /** Absent if the hold lasts until it is lifted. */
  until?: Date;
  reason?: string;
  setBy?: string;
  setAt: Date;
  /** The task whose handler set the hold. */
  taskId?: string;
}

export interface ApiHold {
  target: { fair_key?: string; kind?: string; whole_queue?: boolean };
}

/** Returns a target in the API's form, where an empty key selects the tasks without one. */
export function apiTarget(target: HoldTarget): ApiHold["target"] {
  const given = Object.entries(target ?? {}).filter(([, value]) => value !== undefined && value !== false);
  const [field, value] = (given.length === 1 && given[0]) || [];
  if (field === "fairKey") return { fair_key: requireName(field, value) };
  if (field === "kind") return { kind: requireName(field, value) };
  if (field === "noFairKey" && value === true) return { fair_key: "" };
  if (field === "wholeQueue" && value === true) return { whole_queue: true };
  const choices = "exactly one of fairKey, kind, noFairKey: true and wholeQueue: true";
  throw new RowlockError("invalid", `a hold needs ${choices}, not ${inspect(target)}`);
}

/** Converts a hold of the API. */
export function holdOf(hold: ApiHold): Hold {
  const { fair_key, kind } = hold.target;
  let target: HoldTarget = { wholeQueue: true };
  if (typeof fair_key === "string") target = fair_key ? { fairKey: fair_key } : { noFairKey: true };
  else if (typeof kind === "string") target = { kind };
  return { ...(fromApi(hold) as unknown as Hold), target };
}
