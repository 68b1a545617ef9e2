// An etag identifies the definition of a schedule or the settings of a queue. A write that has one fails if the object has another.
import { inspect } from "node:util";
import type { CallOptions } from "./call.js";
import { RowlockError } from "./errors.js";
import type { Requirement } from "./transport/level.js";
import { CALL_OPTIONS } from "./unknown-options.js";

/** Options of writes that can be conditional. */
export interface ConditionalOptions extends CallOptions {
  /**
   * The `etag` that an earlier `get` returned, or `none` if the object must not exist. If the object has another one, the call fails
   * with `changed_meanwhile`, unless it would change nothing. An `etag` without a value is `invalid`.
   */
  etag?: string;
}

export const CONDITIONAL_OPTIONS: Record<keyof ConditionalOptions, true> = { ...CALL_OPTIONS, etag: true };

const REQUIRES_ETAGS: Requirement = { level: 15, what: "etag" };

/** What makes a request conditional. It is empty for an unconditional one. */
export interface Condition {
  etag?: string;
  requires?: Requirement;
}

/** Returns the condition in some options. A missing value never disables it, because the write would then undo other edits. */
export function conditionOf(options: { etag?: string }): Condition {
  if (!options || !("etag" in options)) return {};
  const { etag } = options;
  if (typeof etag === "string" && etag !== "") return { etag, requires: REQUIRES_ETAGS };
  const advice = "get returns one from feature level 15, and for a schedule only with the reader role";
  throw new RowlockError(
    "invalid",
    `etag must be "none" or the etag that get returns, not ${inspect(etag)}: ${advice}`,
  );
}

/** The fields that the API's queues and schedules share. */
export interface ApiVersioned {
  etag?: string;
  declared?: { owner?: string } | null;
}

/** Returns `etag` and `owner` in the SDK's form. */
export function versionOf({ etag = "", declared }: ApiVersioned): { etag: string; owner?: string } {
  return { etag, ...(declared?.owner && { owner: declared.owner }) };
}
