// Converts the outcome of a lease to the API's form.

import { MAX_NAME } from "../steps/journal.js";
import { MAX_MISSED } from "../steps/replay.js";
import { MAX_MESSAGE, truncate } from "../values/text.js";
import type { Settled } from "./attempt.js";
import type { ApiOutcome } from "./exchange.js";
import type { Lease } from "./lease.js";
import { MAX_HOLD_REASON } from "./outcome.js";

/** Estimates an outcome's size in a request. */
export function sizeOf(outcome: Settled): number {
  const missed = Math.min(outcome.missed?.length ?? 0, MAX_MISSED) * MAX_NAME;
  if (outcome.kind === "completed") return missed + (outcome.bytes.length * 4) / 3;
  if (outcome.kind === "suspended") return missed + outcome.entries.length * 6;
  if (outcome.kind === "snoozed" && outcome.keyHold) return MAX_HOLD_REASON;
  return outcome.kind === "failed" ? MAX_MESSAGE : 0;
}

/** Returns a lease's outcome, with its details. */
export function apiOutcome(lease: Lease): ApiOutcome {
  const outcome = apiResult(lease);
  if (lease.hasStartedStep && lease.outcome?.kind !== "completed") outcome.used_steps = true;
  if (outcome.released && lease.canUndo) outcome.unstarted = true;
  if (lease.keyHold) outcome.hold_key = { reason: truncate(lease.keyHold.reason, MAX_HOLD_REASON) };
  const missed = lease.outcome?.missed;
  if (missed?.length) outcome.missed_steps = missed.slice(0, MAX_MISSED);
  return outcome;
}

function apiResult({ given: { id: task_id, token }, outcome }: Lease): ApiOutcome {
  switch (outcome?.kind) {
    case "completed":
      return {
        task_id,
        token,
        completed: outcome.bytes.length > 0 ? Buffer.from(outcome.bytes).toString("base64") : "",
      };
    case "failed": {
      const message = truncate(outcome.message, MAX_MESSAGE);
      if (outcome.crashed) return { task_id, token, crashed: message };
      return {
        task_id,
        token,
        failed: { message, permanent: outcome.permanent, retry_after_seconds: outcome.retryAfter / 1000 },
      };
    }
    case "suspended":
      return {
        task_id,
        token,
        suspended: { entries: outcome.entries, first: outcome.first, shielded: outcome.shielded },
      };
    case "snoozed":
      return { task_id, token, snoozed_seconds: outcome.delay / 1000 };
    default:
      return { task_id, token, released: true };
  }
}
