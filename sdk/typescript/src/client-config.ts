// A client's options, and their defaults.

import type { Logger } from "./call.js";
import type { Codec } from "./codec.js";
import { type Duration, milliseconds } from "./duration.js";
import type { EnqueueMiddleware } from "./enqueue/encode.js";
import { RowlockError } from "./errors.js";
import type { Patience } from "./transport/caller.js";
import type { ConnectionConfig, TlsConfig } from "./transport/connection.js";
import { optionCheck } from "./unknown-options.js";

/** A client's options. Connection settings can also come from the environment. */
export interface ClientConfig extends ConnectionConfig {
  /** The time limit of a call, including its retries. 0 disables retries. Default: 30 s. */
  retryFor?: Duration | undefined;
  /** How long one server has to respond before the next is tried. Default: 10 s. */
  attemptTimeout?: Duration | undefined;
  /** How many enqueue requests may be in flight at once, 1 to 16. Default: 4. */
  inFlight?: number | undefined;
  /** Transforms payloads and results, for example to encrypt them. Default: the key file in `ROWLOCK_PAYLOAD_KEYS`. */
  codec?: Codec | undefined;
  /** Receives messages about lost connections and failed tasks. `null` disables them. Default: `console`. */
  logger?: Logger | null | undefined;
  /** Functions that see, and may replace, every task that this client enqueues. */
  middleware?: readonly EnqueueMiddleware[] | undefined;
  /**
   * By default, a value that would arrive in another form, such as a URL as a string, is logged once, and one that would lose data,
   * such as a Map, is refused. If true, both are refused.
   */
  strictValues?: boolean | undefined;
}

const USE_ADDRS = "use addrs";
export const checkConfig = optionCheck<ClientConfig>(
  "a client",
  {
    addrs: true,
    token: true,
    tokenFile: true,
    tls: true,
    retryFor: true,
    attemptTimeout: true,
    inFlight: true,
    codec: true,
    logger: true,
    middleware: true,
    strictValues: true,
  },
  { url: USE_ADDRS, addr: USE_ADDRS, host: USE_ADDRS, port: USE_ADDRS, connection: USE_ADDRS },
);

export const checkTls = optionCheck<TlsConfig>("tls", { ca: true, cert: true, key: true });

const DEFAULT_RETRY = 30_000;
const DEFAULT_ATTEMPT = 10_000;
const DEFAULT_IN_FLIGHT = 4;
const MAX_IN_FLIGHT = 16;
const SILENT: Logger = { info: () => {}, warn: () => {} };

/** Returns the time limits of calls that a configuration selects. */
export function patienceOf({ retryFor, attemptTimeout }: ClientConfig): Patience {
  const usual = (process.env.ROWLOCK_CALL_TIMEOUT?.trim() || DEFAULT_RETRY) as Duration;
  return {
    retryFor: retryFor === undefined ? milliseconds(usual, "ROWLOCK_CALL_TIMEOUT") : milliseconds(retryFor, "retryFor"),
    attemptTimeout: milliseconds(attemptTimeout ?? DEFAULT_ATTEMPT, "attemptTimeout"),
  };
}

/** Returns how many enqueue requests a configuration allows in flight. */
export function inFlightOf(config: ClientConfig): number {
  const inFlight = config.inFlight ?? DEFAULT_IN_FLIGHT;
  if (Number.isInteger(inFlight) && inFlight >= 1 && inFlight <= MAX_IN_FLIGHT) return inFlight;
  throw new RowlockError("invalid", `inFlight is ${inFlight}, want 1 to ${MAX_IN_FLIGHT}`);
}

/** Returns the logger that a configuration selects. */
export function loggerOf({ logger }: ClientConfig): Logger {
  return logger === null ? SILENT : (logger ?? console);
}
