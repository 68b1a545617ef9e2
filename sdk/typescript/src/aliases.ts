// The former kinds of a task that was renamed. Its workers also run those kinds, and its producers send them along, so that the unique
// keys and request IDs from before the rename still count as the task's own.
import { inspect } from "node:util";
import { RowlockError } from "./errors.js";

/** The servers' limit for the former kinds of a task. */
const MAX_ALIASES = 32;

/** Whatever has a kind, and may have had others. */
export interface Named {
  readonly kind: string;
  readonly aliases?: readonly string[] | undefined;
}

/** Validates the option `aliases` of a kind, and returns a copy without duplicates. */
export function aliasesOf({ kind, aliases }: Named): readonly string[] {
  const given: unknown = aliases ?? [];
  const areKinds = Array.isArray(given) && given.every((alias) => typeof alias === "string" && alias !== "");
  if (!areKinds || given.length > MAX_ALIASES) {
    throw new RowlockError("invalid", `aliases must be an array of up to ${MAX_ALIASES} kinds, not ${inspect(given)}`);
  }
  return [...new Set<string>(given)].filter((alias) => alias !== kind);
}

/** Returns a task's kind, followed by its former kinds. */
export function kindsOf({ kind, aliases = [] }: Named): string[] {
  return [kind, ...aliases];
}
