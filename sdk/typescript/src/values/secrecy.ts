// With payload keys, no log line may quote a value or the keys of one.
import type { Logger } from "../call.js";
import { type Codec, outputSubject } from "../codec.js";
import { headerOf, ringHasKeys } from "../keyring.js";

/** Reports whether a codec encrypts with payload keys, itself or through a keyring that it wraps. One that fails is assumed to. */
export async function hasKeys(codec: Codec, taskId: string): Promise<boolean> {
  const known = ringHasKeys(codec);
  if (known !== undefined) return known;
  try {
    return headerOf(Buffer.from(await codec.encode(outputSubject(taskId), Buffer.from("{}")))) !== "";
  } catch {
    return true;
  }
}

/** Logs a warning. If it can quote a value or the keys of one, pass `disclosed`, which replaces it when the codec has payload keys. */
export function logDisclosed(logger: Pick<Logger, "warn">, codec: Codec, message: string, disclosed?: string): void {
  if (disclosed === undefined) logger.warn(`rowlock: ${message}`);
  else void hasKeys(codec, "").then((conceals) => logger.warn(`rowlock: ${conceals ? disclosed : message}`));
}
