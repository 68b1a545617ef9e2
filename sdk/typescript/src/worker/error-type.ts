// The servers store only the message of a failure, so the class of its error travels at the end: "declined [error type: CardError]".
import { isError } from "../errors.js";
import { CLASSES, StepFailed } from "../steps/errors.js";
import { MAX_MESSAGE, truncate } from "../values/text.js";
import { chainOf, isWrapper } from "./causes.js";
import type { Failure } from "./outcome.js";

const SUFFIX = / \[error type: ([^\s[\]]{1,256})\]$/;

/** Returns the class name of an error, or of the one inside a `Permanent`, `RetryAfter` or `StepFailed`. Other values have "". */
export function errorTypeOf(thrown: unknown): string {
  try {
    const chain = chainOf(thrown);
    const error = chain.find((e) => !isWrapper(e)) ?? chain.at(-1);
    if (error instanceof StepFailed && error.errorType) return error.errorType;
    return isError(error) ? String(Reflect.get(error, CLASSES)?.[0] ?? error.constructor.name) : "";
  } catch {
    return ""; // a getter threw
  }
}

/** Adds the error's class to a failure's message, which is shortened if necessary. */
export function withErrorType(failure: Failure): Failure {
  const suffix = ` [error type: ${errorTypeOf(failure.error)}]`;
  if (!SUFFIX.test(suffix)) return failure;
  return { ...failure, message: truncate(failure.message, MAX_MESSAGE - Buffer.byteLength(suffix)) + suffix };
}

/** Returns the class name that `withErrorType` has added to a message. */
export function errorTypeIn(message = ""): string | undefined {
  return SUFFIX.exec(message)?.[1];
}
