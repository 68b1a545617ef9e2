import { RowlockError } from "./errors.js";
import { isReference } from "./keyring.js";
import { retryDelayOf } from "./worker/causes.js";

/**
 * Reports whether an error of `Codec.decode` means that the codec failed to fetch a value, so that its stored bytes must not be
 * mistaken for it. A client that lacks the codec or the key can never read the value, and gets those bytes.
 */
export function isUnfetched(stored: Uint8Array, error: unknown): boolean {
  if (retryDelayOf(error) !== undefined) return true;
  const reason = RowlockError.is(error) ? error.reason : undefined;
  return isReference(stored) && reason !== "stored_elsewhere" && reason !== "missing_key";
}
