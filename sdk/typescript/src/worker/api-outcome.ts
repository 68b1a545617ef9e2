// Converts the outcome of a lease to the API's form.
import { MAX_NAME } from "../steps/journal.js";
import { MAX_MISSED } from "../steps/replay.js";
import { MAX_MESSAGE, truncate } from "../values/text.js";
import { MAX_HOLD_REASON } from "./errors.js";
import type { ApiOutcome } from "./exchange.js";
import type { Lease } from "./lease.js";
import { type Failure, type Outcome, RELEASED } from "./outcome.js";

// Sizes are in bytes of JSON.

/** The size of an outcome's IDs and field names. */
const OVERHEAD = 100;
/** The size of an entry's number in a list. */
const ENTRY_SIZE = 6;
const BASE64_GROWTH = 4 / 3;

/** Returns a lease's outcome, with its details. */
export function apiOutcome(lease: Lease): ApiOutcome {
  const { given, outcome = RELEASED, keyHold } = lease;
  const message: ApiOutcome = { task_id: given.id, token: given.token };
  switch (outcome.kind) {
    case "completed":
      message.completed = base64(outcome.bytes);
      break;
    case "failed":
      setFailure(message, outcome);
      break;
    case "suspended":
      message.suspended = { entries: outcome.entries, first: outcome.first, shielded: outcome.shielded };
      break;
    case "snoozed":
      message.snoozed_seconds = outcome.delay / 1000;
      if (keyHold) message.hold_key = { reason: truncate(keyHold.reason, MAX_HOLD_REASON) };
      break;
    case "released":
      message.released = true;
      if (lease.canUndo) message.unstarted = true;
      break;
  }

  if (lease.hasStartedStep && outcome.kind !== "completed") message.used_steps = true;
  const missed = lease.outcome?.missed;
  if (missed?.length) message.missed_steps = missed.slice(0, MAX_MISSED);
  return message;
}

/** Estimates an outcome's size in a request. */
export function sizeOf(outcome: Outcome): number {
  const missed = Math.min(outcome.missed?.length ?? 0, MAX_MISSED);
  return OVERHEAD + missed * MAX_NAME + contentSize(outcome);
}

function contentSize(outcome: Outcome): number {
  switch (outcome.kind) {
    case "completed":
      return outcome.bytes.length * BASE64_GROWTH;
    case "failed":
      return MAX_MESSAGE + (outcome.detail?.length ?? 0) * BASE64_GROWTH;
    case "suspended":
      return outcome.entries.length * ENTRY_SIZE;
    case "snoozed":
      return outcome.keyHold ? MAX_HOLD_REASON : 0;
    case "released":
      return 0;
  }
}

function setFailure(target: ApiOutcome, failure: Failure): void {
  const message = truncate(failure.message, MAX_MESSAGE);
  if (failure.crashed) {
    target.crashed = message;
    return;
  }
  target.failed = { message, permanent: failure.permanent, retry_after_seconds: failure.retryAfter / 1000 };
  if (failure.detail) target.failed.detail = base64(failure.detail);
}

function base64(bytes: Uint8Array): string {
  return bytes.length > 0 ? Buffer.from(bytes).toString("base64") : "";
}
