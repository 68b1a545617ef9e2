// Decides whether a value that would arrive in another form is accepted, logged or refused.

import type { Logger } from "../call.js";
import type { Codec } from "../codec.js";
import { RowlockError } from "../errors.js";
import { type Encoded, encodeArguments, encodePayload } from "./payload.js";
import { logDisclosed } from "./secrecy.js";

/** Bounds the memory for warnings that were already given. */
const MAX_WARNINGS = 1000;

export interface ValuePolicy {
  /** As in `ClientConfig`. */
  readonly strictValues: boolean | undefined;
  /** Logs a message, unless one with the same key has been logged. With payload keys, it logs `disclosed` instead. */
  warn(key: string, message: string, disclosed?: string): void;
}

/** Returns a policy that logs to a logger. */
export function valuePolicy(
  strictValues: boolean | undefined,
  logger: Pick<Logger, "warn">,
  codec: Codec,
): ValuePolicy {
  const logged = new Set<string>();
  return {
    strictValues,
    warn(key, message, disclosed) {
      if (logged.has(key) || logged.size >= MAX_WARNINGS) return;
      logged.add(key);
      logDisclosed(logger, codec, message, disclosed);
    },
  };
}

/**
 * Encodes a copy of a value under a policy. A change is logged once for each `what`. If `what` contains a name that a program may
 * generate, pass a `group`: a change is then logged once for each group and type.
 */
export function snapshot(policy: ValuePolicy, value: unknown, what: string, group?: string): Encoded {
  return judge(policy, encodePayload(value, what), what, group);
}

/** Like `snapshot`, for the payload of a task. */
export function snapshotArguments(policy: ValuePolicy, value: unknown, what: string, group?: string): Encoded {
  return judge(policy, encodeArguments(value, what), what, group);
}

function judge(policy: ValuePolicy, encoded: Encoded, what: string, group: string | undefined): Encoded {
  const { change } = encoded;
  if (change && policy.strictValues) throw new RowlockError("invalid", change.message);
  if (change) {
    const disclosed = `a part of ${what} is ${change.found}, which JSON does not preserve`;
    policy.warn(group ? `${group} ${change.found}` : what, change.message, disclosed);
  }
  return encoded;
}
