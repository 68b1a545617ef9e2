// Carries the end of a handler from a sandbox to its worker, where the middleware sees it as a result or an error again.
import { types } from "node:util";
import { isError } from "../errors.js";
import { CLASSES } from "../steps/errors.js";
import { contentOf, isDropped } from "../values/json.js";
import { chainOf, isUnexpected, textOf } from "./causes.js";
import { ownDisclosure } from "./disclosure.js";
import { errorTypeOf } from "./error-type.js";
import { disclosing, Permanent, RetryAfter, Snooze } from "./errors.js";
import type { Missed, Outcome, Released, Snoozed, Suspension } from "./outcome.js";

/** An error and its causes, outermost first. Structured clone would drop the name of a custom error. */
export type ErrorChain = {
  name: string;
  message: string;
  stack: string;
  /** The name of its class. */
  type: string;
  disclosed: string | undefined;
}[];

/** The handler has returned or thrown. */
type HandlerEnd =
  /** `isBytes` says that the handler returned these bytes, and not a value of which they are the JSON. */
  | { kind: "completed"; bytes: Uint8Array; isBytes: boolean }
  | { kind: "failed"; chain: ErrorChain; permanent: boolean; retryAfter: number | undefined }
  | Snoozed;

/** An outcome that can be cloned. */
export type SandboxOutcome = Missed & (HandlerEnd | ({ kind: "suspended" } & Suspension) | Released);

/** Converts an outcome in the sandbox. */
export function packOutcome(outcome: Outcome): SandboxOutcome {
  switch (outcome.kind) {
    case "completed": {
      const { bytes, result, missed } = outcome;
      return { kind: "completed", bytes, isBytes: types.isUint8Array(result), missed };
    }
    case "failed": {
      const { error, permanent } = outcome;
      const retryAfter = isUnexpected(error) ? undefined : outcome.retryAfter;
      return { kind: "failed", chain: packError(error), permanent, retryAfter };
    }
    default:
      return outcome;
  }
}

/** Returns what the handler returned, or throws what it threw. */
export function unpackEnd(end: HandlerEnd): unknown {
  switch (end.kind) {
    case "completed":
      return end.isBytes || isDropped(end.bytes) ? end.bytes : contentOf(end.bytes);
    case "snoozed":
      throw new Snooze(end.delay, end.keyHold && { holdKey: true, ...end.keyHold });
    case "failed": {
      const error = unpackError(end.chain);
      if (end.permanent) throw new Permanent(error);
      if (end.retryAfter !== undefined) throw new RetryAfter(error, end.retryAfter);
      throw error;
    }
  }
}

/** Describes a thrown value. The chain has at least one link. */
export function packError(error: unknown): ErrorChain {
  return chainOf(error).map((link) => ({
    name: isError(link) ? String(link.name) : "Error",
    message: textOf(link, "message"),
    stack: textOf(link, "stack"),
    type: errorTypeOf(link),
    disclosed: ownDisclosure(link),
  }));
}

/** Returns an error that the worker logs and stores as it would the original. */
export function unpackError([outermost, ...causes]: ErrorChain): Error {
  const { name, message, stack, type, disclosed } = outermost as ErrorChain[number];
  const error = new Error(message, causes.length > 0 ? { cause: unpackError(causes) } : undefined);
  error.name = name;
  error.stack = stack;
  Object.defineProperty(error, CLASSES, { value: [type] });
  return disclosed ? disclosing(error, disclosed) : error;
}
