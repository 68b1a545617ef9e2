// The ways in which a caller names a task: by its ID, its receipt or its unique key.

import { type Receipt, RowlockError } from "./errors.js";
import { optionCheck, requireName } from "./unknown-options.js";

/** A task's ID, or the receipt that `enqueue` returned. */
export type TaskRef<Result = unknown> = string | Receipt<Result>;

/** Names the task that has a unique key. A finished task has its key only until the end of `uniqueFor`. */
export interface TaskKey {
  /** Default: `default`. */
  queue?: string | undefined;
  unique: string;
}

/** The fields of a request that name a task by its unique key. */
export interface KeyFields {
  queue: string;
  unique_key: string;
}

/** Throws for a key with an unknown property. */
export const checkKey = optionCheck<TaskKey>("a task's key", { queue: true, unique: true });

/** Converts a key to the API's form. */
export function keyFields(key: TaskKey): KeyFields {
  checkKey(key);
  const { queue = "default", unique } = key;
  return { queue: requireName("queue", queue), unique_key: requireName("unique", unique) };
}

/** Returns the ID in a task reference. */
export function idOf(ref: TaskRef): string {
  const id = typeof ref === "string" ? ref : ref?.id;
  if (typeof id === "string" && id !== "") return id;
  throw new RowlockError("invalid", `a task's ID is missing: ${JSON.stringify(ref) ?? "undefined"} was given`);
}

/** Reports whether a reference is a unique key. An object with an ID is not, whatever else it has. */
export function isKey(ref: unknown): ref is TaskKey {
  return typeof ref === "object" && ref !== null && "unique" in ref && (ref as { id?: unknown }).id === undefined;
}

/** Returns the IDs in one or several task references. */
export function idsOf(refs: TaskRef | readonly TaskRef[]): string[] {
  if (Symbol.asyncIterator in Object(refs))
    throw new RowlockError("invalid", "an iterator was given instead of tasks: collect them in an array first");
  return (Array.isArray(refs) ? refs : [refs]).map(idOf);
}
