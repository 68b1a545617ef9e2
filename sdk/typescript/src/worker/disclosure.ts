// The message of a stored error is not encrypted, and any error can quote a payload. A worker with payload keys therefore stores and logs
// only the class of an error as its message, unless the error or one of its causes names a text to disclose. The full text is stored
// beside it, encrypted, as the error's detail. All SDKs follow this rule.
import { type Codec, ERROR_SUBJECT } from "../codec.js";
import { RowlockError } from "../errors.js";
import { headerOf } from "../keyring.js";
import { MAX_MESSAGE, truncate } from "../values/text.js";
import { chainOf } from "./causes.js";
import { errorTypeOf } from "./error-type.js";
import { DISCLOSED } from "./errors.js";
import { afterTimeout, type Failure } from "./outcome.js";

/** The reasons of the SDK's own errors that end a task, and cannot quote a value. */
const HARMLESS = new Set<string | undefined>(["altered", "plain", "journal_full"]);

/** What `conceal` needs to know of an attempt. */
interface Concealment {
  codec: Codec;
  /** Whether the cluster stores the details of errors. */
  storesDetails: boolean;
  /** The attempt's timeout in milliseconds, if it has exceeded that. */
  exceededTimeout?: number | undefined;
}

/** Returns a failure as a worker with payload keys stores it. It never rejects. */
export async function conceal(
  failure: Failure,
  { codec, storesDetails, exceededTimeout }: Concealment,
): Promise<Failure> {
  const disclosed = disclosedOf(failure.error);
  const message = exceededTimeout === undefined ? disclosed : afterTimeout(exceededTimeout, disclosed);

  // The API has no detail for a crash.
  const needsDetail = storesDetails && message !== failure.message && !failure.crashed;
  const detail = needsDetail ? await encrypt(codec, failure.message) : undefined;
  return { ...failure, message, detail };
}

/** Encrypts the text of an error. It returns undefined if the codec fails, or leaves this subject unencrypted. */
async function encrypt(codec: Codec, text: string): Promise<Uint8Array | undefined> {
  try {
    const plain = Buffer.from(truncate(text, MAX_MESSAGE)); // the servers cannot shorten it
    const encoded = Buffer.from(await codec.encode(ERROR_SUBJECT, plain));
    return headerOf(encoded) === "" ? undefined : encoded;
  } catch {
    return undefined; // the failure itself must still be reported
  }
}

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
