// Stored errors are not encrypted, and any error can quote a payload. A worker with payload keys therefore stores and logs only the class
// of an error, unless the error or one of its causes names a text to disclose. All SDKs follow this rule.
import { RowlockError } from "../errors.js";
import { chainOf } from "./causes.js";
import { errorTypeOf } from "./error-type.js";
import { DISCLOSED } from "./errors.js";

/** The reasons of the SDK's own errors that end a task, and cannot quote a value. */
const HARMLESS = new Set<string | undefined>(["altered", "plain", "journal_full"]);

/** Returns the text that an error itself names for disclosure. */
export function ownDisclosure(error: unknown): string | undefined {
  try {
    if (RowlockError.is(error) && HARMLESS.has(error.reason)) return error.message;
    return Object(error)[DISCLOSED];
  } catch {
    return undefined; // a proxy threw
  }
}

/** Returns what may be disclosed of an error. */
export function disclosedOf(error: unknown): string {
  return chainOf(error).map(ownDisclosure).find(Boolean) ?? classOf(error);
}

/** Returns the class name of an error. */
export function classOf(error: unknown): string {
  return errorTypeOf(error) || "a value that is not an Error";
}
