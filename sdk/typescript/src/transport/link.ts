// Makes the calls of a client over HTTP.
//
// A call is a series of attempts. `Failover` chooses the member for each, `Member` sends it on a connection, and
// failures.ts classifies what comes back. After a failure, `Retries` decides whether and when to try again.
import type { Logger } from "../call.js";
import { sleep } from "../duration.js";
import { LARGE_VALUES, messageOf, RowlockError } from "../errors.js";
import { onAbort } from "../signals.js";
import type { Call, Caller, Patience } from "./caller.js";
import type { Connection } from "./connection.js";
import { Failover } from "./failover.js";
import { decode, Failure, isRetryable, ofNetwork, ofProxy } from "./failures.js";
import { NoResponse } from "./http.js";
import { type ApiStatus, BASELINE, checkLevel, type Requirement } from "./level.js";
import type { Member, Request } from "./member.js";
import { Retries } from "./retries.js";
import { currentToken } from "./token.js";

/** The servers' limit for a request, in bytes. */
const MAX_BODY = 8 << 20;
/** The most bytes that one UTF-16 code unit takes in UTF-8. */
const MAX_BYTES_PER_UNIT = 3;

/** Makes calls with failover and retries. `Caller` documents its public members. */
export class Link implements Caller {
  readonly #failover: Failover;
  readonly #closing = new AbortController();

  constructor(
    readonly connection: Connection,
    readonly patience: Patience,
    readonly logger: Logger,
    /** The cluster is known to have this feature level, which never falls. */
    private level = 0,
  ) {
    this.#failover = new Failover(connection, logger);
  }

  async call<T>(call: Call): Promise<T> {
    const { method, signal, wait, requires = BASELINE } = call;
    const path = target(call.path);
    const body = encode(call);
    const retries = new Retries(call, this.patience, this.#failover.members.length);
    try {
      for (;;) {
        const member = this.#failover.current;
        const timeout = retries.begin();
        const given = call.token ?? currentToken(this.connection);
        const token = given instanceof Promise ? await given : given;
        this.#checkOpen(signal);

        const request = { method, path, token, body, timeout, wait, signal, isUrgent: retries.isUrgent };
        const refusal = this.level < requires.level ? await this.#checkLevel(member, requires, request) : undefined;
        const result = refusal ?? (await attempt(member, request));
        if (!(result instanceof Failure)) {
          this.#failover.reached(member);
          this.level = Math.max(this.level, requires.level);
          return result as T;
        }

        retries.failed(member, result);
        this.#checkOpen(signal);
        await this.#prepareRetry(retries, this.#failover.failed(member, result), token);
      }
    } catch (error) {
      throw retries.finalError(error as RowlockError);
    }
  }

  async *stream(path: string, signal: AbortSignal): AsyncGenerator<string, void, undefined> {
    const member = this.#failover.current;
    const request: Request = {
      method: "GET",
      path: target(path),
      token: await currentToken(this.connection),
      timeout: this.patience.attemptTimeout,
      signal,
    };
    this.#checkOpen(signal);

    const refusal = this.level < BASELINE.level ? await this.#checkLevel(member, BASELINE, request) : undefined;
    const failure = refusal ?? (yield* this.#readStream(member, request));
    if (!failure) return;

    this.#checkOpen(undefined);
    throw this.#failover.failed(member, failure).error;
  }

  next(): void {
    this.#failover.next();
  }

  close(): void {
    this.#closing.abort();
    for (const member of this.#failover.members) member.close();
  }

  /** Yields the events of a stream, and returns the failure that ends it, if any. */
  async *#readStream(member: Member, request: Request): AsyncGenerator<string, Failure | undefined, undefined> {
    try {
      const response = await member.send({ ...request, isStream: true });
      if (!response.stream) {
        const result = decode(member, response);
        return result instanceof Failure ? result : ofProxy(member, response);
      }
      this.#failover.reached(member);
      yield* response.stream;
      return undefined;
    } catch (error) {
      if (!(error instanceof NoResponse)) throw error;
      return ofNetwork(member, error);
    }
  }

  /**
   * Asks a member for the cluster's feature level, and returns the reason not to send a request. If the status is refused, as by a
   * token's roles or a proxy's routes, the request is sent, and the servers decide.
   */
  async #checkLevel(member: Member, requires: Requirement, request: Request): Promise<Failure | undefined> {
    const status = await attempt(member, { ...request, method: "GET", path: target("/status"), body: "", wait: 0 });
    this.#checkOpen(request.signal);
    if (status instanceof Failure) {
      if (!isRetryable(status.error)) return undefined;
      // The request itself has not been sent, so its outcome is not in doubt.
      return new Failure(status.error, { ...status, isUncertain: false });
    }

    const level = checkLevel(status as ApiStatus, requires);
    if (level instanceof Failure) return level;
    this.level = Math.max(this.level, level);
    return undefined;
  }

  /** Reports whether there is a new token to try. A function gets one chance, because it may never return the same token twice. */
  async #hasNewToken(rejected: string | undefined, retries: Retries): Promise<boolean> {
    if (retries.hasRenewedToken && !this.connection.tokenFile) return false;
    try {
      return (await currentToken(this.connection)) !== rejected;
    } catch {
      return false; // the call reports the rejection
    }
  }

  /** Returns when the next attempt is due, or throws the failure's error if there will be none. `token` is that of the failed attempt. */
  async #prepareRetry(retries: Retries, failure: Failure, token: string | undefined): Promise<void> {
    const { error } = failure;
    const mayRenew = error.reason === "unauthenticated" && retries.call.token === undefined;
    if (mayRenew && (await this.#hasNewToken(token, retries))) {
      retries.renewToken();
      return;
    }

    if (!retries.mayRepeat(failure)) throw error;
    this.#failover.logOutage(error, retries.retryFor);
    const pause = retries.pauseAfter(failure);
    if (pause > retries.remaining) throw error;
    await this.#sleep(pause, retries.call.signal);
  }

  /** Sleeps until the time has passed, the call is aborted or the link is closed. */
  async #sleep(pause: number, signal: AbortSignal | undefined): Promise<void> {
    // AbortSignal.any throws for the signal of a polyfill.
    const interrupted = new AbortController();
    const forgetCall = onAbort(signal, () => interrupted.abort());
    const forgetLink = onAbort(this.#closing.signal, () => interrupted.abort());
    await sleep(pause, interrupted.signal);
    forgetCall();
    forgetLink();
  }

  /** Throws if the link is closed or the call is aborted. */
  #checkOpen(signal: AbortSignal | undefined): void {
    if (this.#closing.signal.aborted) throw new RowlockError("closed", "the client is closed");
    if (signal?.aborted) throw new RowlockError("aborted", "the call was aborted", { cause: signal.reason });
  }
}

/** Sends a request to a member, and returns the message in its response, or the failure. */
async function attempt(member: Member, request: Request): Promise<object | Failure> {
  try {
    return decode(member, await member.send(request));
  } catch (error) {
    if (!(error instanceof NoResponse)) throw error;
    return ofNetwork(member, error);
  }
}

/** Returns the request target for a path below /v1. It escapes what a request line cannot contain. */
function target(path: string): string {
  const escaped = path.replace(/[^!-~]+/g, (text) => encodeURIComponent(text.toWellFormed()));
  return `/v1${escaped}`;
}

/** Returns the body of a call. It rejects one that no server would accept. */
function encode(call: Call): string {
  let body: string;
  try {
    body = call.text ?? (call.body ? JSON.stringify(call.body) : "");
  } catch (cause) {
    throw new RowlockError("invalid", `the request cannot be encoded: ${messageOf(cause)}`, { cause });
  }
  if (body.length * MAX_BYTES_PER_UNIT <= MAX_BODY) return body;

  const bytes = Buffer.byteLength(body);
  if (bytes <= MAX_BODY) return body;
  const message = `the request body is too large: it has ${bytes} bytes, and the limit is ${MAX_BODY}`;
  throw new RowlockError("invalid", `${message}; see ${LARGE_VALUES}`, { reason: "too_large" });
}
