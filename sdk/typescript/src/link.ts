import type { Logger } from "./call.js";
import { performance } from "./clock.js";
import { type Connection, firstToken } from "./connection.js";
import { sleep } from "./duration.js";
import { LARGE_VALUES, messageOf, RowlockError } from "./errors.js";
import { decode, Failure, isFinal, isRetryable, ofNetwork, ofProxy } from "./failures.js";
import { NoResponse } from "./http.js";
import { type ApiStatus, BASELINE, checkLevel, type Requirement } from "./level.js";
import { Member } from "./member.js";
import { proxyFor } from "./proxy.js";
import { onAbort } from "./signals.js";

/** Time limits, in milliseconds. */
export interface Patience {
  /** For a whole call, including its retries. 0 disables retries. */
  retryFor: number;
  /** For one request to one server. */
  attemptTimeout: number;
}

/** One call of the API. */
export interface Call {
  method: "GET" | "POST" | "PUT" | "DELETE";
  /** Below /v1, with its query. */
  path: string;
  body?: object | undefined;
  /** The encoded body, in place of `body`. */
  text?: string | undefined;
  /** The servers apply it once, however often it is sent: it has a request_id or a lease token. */
  once?: boolean | undefined;
  /** It changes nothing, although its method is not GET. */
  reads?: boolean | undefined;
  signal?: AbortSignal | undefined;
  /** Replaces the connection's token, for a call that is made on behalf of other callers. */
  token?: string | undefined;
  /** How long the server may hold the request, in milliseconds. */
  wait?: number | undefined;
  /** Overrides the link's `retryFor`. */
  retryFor?: number | undefined;
  /** When `retryFor` began to count, by `performance.now`, if the call had to wait for its turn. */
  since?: number | undefined;
  /** The feature level that an option of the call needs. Default: `BASELINE`. */
  requires?: Requirement | undefined;
}

/** Handles a client's calls: a Link, or a test double. */
export interface Caller {
  readonly connection: Connection;
  readonly patience: Patience;
  readonly logger: Logger;
  call<T>(call: Call): Promise<T>;
  stream(path: string, signal: AbortSignal): AsyncGenerator<string, void, undefined>;
  next(): void;
  close(): void;
}

/** What the request for the feature level shares with the attempt that follows it. */
type Settings = Pick<Parameters<Member["send"]>[0], "token" | "timeout" | "signal" | "urgent">;

const FIRST_PAUSE = 20;
const LONGEST_PAUSE = 250;
/** A maintenance page may ask for hours. */
const LONGEST_PROXY_PAUSE = 5_000;
/** However small `retryFor` is, a healthy server gets time to respond. */
const SHORTEST_CALL = 1_000;
const SHORTEST_ATTEMPT = 250;
/** For how long failover skips a silent member. */
const AVOID_SILENT = 5_000;
/** The servers' limit. */
const MAX_BODY = 8 << 20;

/** Link makes calls with failover and retries. The policy is specified in sdk/conformance/README.md. */
export class Link implements Caller {
  readonly #members: Member[];
  #current: Member;
  #everReached = false;
  /** Consecutive attempts that found no available server. */
  #failures = 0;
  #warned = false;
  readonly #closing = new AbortController();
  #closed = false;

  constructor(
    readonly connection: Connection,
    readonly patience: Patience,
    readonly logger: Logger,
    /** The cluster is known to have this feature level, which never falls. */
    private level = 0,
  ) {
    const proxy = (url: string) => proxyFor(new URL(url), process.env, (message) => logger.warn(message));
    this.#members = connection.urls.map((url) => new Member(url, proxy(url), connection.tls));
    this.#current = this.#members[0] as Member;
  }

  /** Returns the response, or throws a RowlockError. */
  async call<T>(call: Call): Promise<T> {
    const { method, signal, wait = 0, retryFor = this.patience.retryFor, requires = BASELINE } = call;
    const path = target(call.path);
    const body = encode(call);
    const urgent = method !== "GET" && !!call.once && retryFor > 0 && this.#members.length > 1;
    let start = call.since ?? performance.now();
    let doubts: Set<Member> | undefined; // where an attempt may have been applied
    let misconfigured: Set<Member> | undefined;
    let renewals = 0;
    for (let failures = 1; ; failures++) {
      const member = this.#current;
      const sentAt = performance.now();
      let result: object | Failure;
      let token: string | undefined;
      try {
        const given = call.token ?? this.#token();
        token = given instanceof Promise ? await given : given;
        this.#checkOpen(signal);
        const left = retryFor > 0 ? start + Math.max(retryFor, SHORTEST_CALL) - sentAt : Number.POSITIVE_INFINITY;
        const timeout = Math.min(this.patience.attemptTimeout, Math.max(left, SHORTEST_ATTEMPT));
        const request = { method, path, token, body, timeout: timeout + wait, signal, urgent, longPoll: wait > 0 };
        const refusal =
          this.level < requires.level && (await this.#checkLevel(member, requires, { token, timeout, signal, urgent }));
        result = refusal || decode(member, await member.send(request));
      } catch (e) {
        if (!(e instanceof NoResponse)) throw ended(e as RowlockError, doubts);
        result = ofNetwork(member, e);
      }
      if (!(result instanceof Failure)) {
        this.#reached(member);
        this.level = Math.max(this.level, requires.level);
        return result as T;
      }

      doubts ??= new Set();
      if (result.uncertain && method !== "GET" && !call.reads) doubts.add(member);
      else if (result.source === "api" && isFinal(result.error)) doubts.clear();
      else if (result.error.reason === "too_large") doubts.delete(member); // its earlier attempts were just as large
      if (this.#closed || signal?.aborted) continue; // #checkOpen throws

      const error = this.#judge(member, result);
      const mayRenew = error.reason === "unauthenticated" && call.token === undefined;
      if (mayRenew && (await this.#isReplaced(token, renewals))) {
        renewals++;
        start = performance.now();
        continue;
      }
      misconfigured ??= new Set();
      const elsewhere = result.source === "setup" && misconfigured.add(member).size < this.#members.length;
      if (!(isRetryable(error) || elsewhere) || (doubts.size > 0 && !call.once)) throw ended(error, doubts);

      // Waiting at a healthy server does not count.
      if (wait > 0 && member.heardAt > sentAt + SHORTEST_CALL) start = member.heardAt;
      const remaining = start + retryFor - performance.now();
      let pause = backoff(failures);
      if (result.source === "api") pause = Math.max(pause, error.retryAfter ?? 0);
      else if (failures % this.#members.length === 0) {
        // A proxy speaks only for its own address.
        pause = Math.max(pause, Math.min(error.retryAfter ?? 0, LONGEST_PROXY_PAUSE, remaining / 2));
      }
      this.#warn(error, retryFor);
      if (pause > remaining) throw ended(error, doubts);
      await this.#pause(pause, signal);
    }
  }

  /** Reads an event stream as fast as the caller consumes it. It fails over after an error, but the caller retries. */
  async *stream(path: string, signal: AbortSignal): AsyncGenerator<string, void, undefined> {
    const member = this.#current;
    const token = await this.#token();
    this.#checkOpen(signal);
    const timeout = this.patience.attemptTimeout;
    const refusal =
      this.level < BASELINE.level && (await this.#checkLevel(member, BASELINE, { token, timeout, signal }));
    if (refusal) throw this.#judge(member, refusal);

    let failure: Failure;
    try {
      const response = await member.send({
        method: "GET",
        path: target(path),
        token,
        body: "",
        timeout,
        signal,
        stream: true,
      });
      if (response.stream) {
        this.#reached(member);
        yield* response.stream;
        return;
      }
      const result = decode(member, response);
      failure = result instanceof Failure ? result : ofProxy(member, response);
    } catch (e) {
      if (!(e instanceof NoResponse)) throw e;
      failure = ofNetwork(member, e);
    }
    if (this.#closed) this.#checkOpen(undefined);
    throw this.#judge(member, failure);
  }

  /** Fails over to the next address. */
  next(): void {
    const after = this.#members.indexOf(this.#current) + 1;
    const candidates = [...this.#members.slice(after), ...this.#members.slice(0, after)];
    const recently = performance.now() - AVOID_SILENT;
    this.#current = candidates.find((m) => m.silentAt < recently) ?? (candidates[0] as Member);
  }

  /** Ends all calls, with the code `closed` or `unknown_outcome`. */
  close(): void {
    this.#closed = true;
    this.#closing.abort();
    for (const member of this.#members) member.close();
  }

  /**
   * Asks a member for the cluster's feature level, and returns the reason not to send a call. If the status is refused, as by a
   * token's roles or a proxy's routes, the call is sent, and the servers decide.
   */
  async #checkLevel(member: Member, requires: Requirement, settings: Settings): Promise<Failure | undefined> {
    const status = await member.send({ ...settings, method: "GET", path: target("/status"), body: "" }).then(
      (response) => decode(member, response),
      (e) => (e instanceof NoResponse ? ofNetwork(member, e) : Promise.reject(e)),
    );
    this.#checkOpen(settings.signal);
    if (status instanceof Failure) {
      // The call has not been sent, so its outcome is not in doubt.
      return isRetryable(status.error) ? new Failure(status.error, status.source, false, status.stay) : undefined;
    }
    const level = checkLevel(status as ApiStatus, requires);
    if (level instanceof Failure) return level;
    this.level = Math.max(this.level, level);
    return undefined;
  }

  #checkOpen(signal: AbortSignal | undefined): void {
    if (this.#closed) throw new RowlockError("closed", "the client is closed");
    if (signal?.aborted) throw new RowlockError("aborted", "the call was aborted", { cause: signal.reason });
  }

  /** Fails over if the failure is the member's fault, and returns its error. */
  #judge(member: Member, { error, source, stay }: Failure): RowlockError {
    if (source === "setup" || (error.code === "unavailable" && !stay)) {
      this.#failures++;
      if (this.#current === member) this.next();
    } else if (source === "api") {
      this.#reached(member);
    }
    // If the settings have worked before, a proxy is being reconfigured.
    if (source !== "setup" || !this.#everReached) return error;
    return new RowlockError("unavailable", error.message, { cause: error });
  }

  #reached(member: Member): void {
    this.#everReached = true;
    this.#failures = 0;
    if (!this.#warned) return;
    this.#warned = false;
    this.logger.info(`rowlock: connected to ${member}`);
  }

  /** Logs an outage once, so that the program does not just seem to hang. */
  #warn(error: RowlockError, retryFor: number): void {
    if (this.#warned || this.#failures <= this.#members.length) return;
    this.#warned = true;
    const limit = retryFor > 0 && Number.isFinite(retryFor) ? ` for ${retryFor / 1000} s` : "";
    this.logger.warn(`rowlock: ${error.message}; retrying${limit}`);
  }

  /** Sleeps until the time has passed, the call is aborted or the link is closed. */
  async #pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
    const stop = new AbortController(); // AbortSignal.any throws for the signal of a polyfill
    const listeners = [signal, this.#closing.signal].map((s) => onAbort(s, () => stop.abort()));
    await sleep(ms, stop.signal);
    for (const forget of listeners) forget();
  }

  /** Reports whether there is a new token to try. A function gets one chance, because it may never return the same token twice. */
  async #isReplaced(rejected: string | undefined, renewals: number): Promise<boolean> {
    if (renewals > 0 && !this.connection.tokenFile) return false;
    try {
      return (await this.#token()) !== rejected;
    } catch {
      return false; // the call reports the rejection
    }
  }

  #token(): string | undefined | Promise<string | undefined> {
    const { token, tokenFile } = this.connection;
    if (tokenFile) return checked(firstToken(tokenFile));
    if (typeof token !== "function") return checked(token);
    return callersToken(this.connection);
  }
}

/** Returns the result of the token function, which may depend on the asynchronous context. Without one, all callers are alike. */
export async function callersToken({ token, tokenFile }: Connection): Promise<string | undefined> {
  if (tokenFile || typeof token !== "function") return undefined;
  const given = await Promise.try(token).catch((cause) => {
    throw new RowlockError("denied", `the token function failed: ${messageOf(cause)}`, { cause });
  });
  return checked(given ?? "");
}

function checked(token: string | undefined): string | undefined {
  if (token && /[^ -~]/.test(token)) throw new RowlockError("denied", "the token contains an invalid character");
  return token;
}

/** Returns the request target for a path below /v1. */
function target(path: string): string {
  return `/v1${path.replace(/[^!-~]+/g, (text) => encodeURIComponent(Buffer.from(text).toString()))}`;
}

/** Returns the body. It rejects one that no server would accept. */
function encode(call: Call): string {
  let body: string;
  try {
    body = call.text ?? (call.body ? JSON.stringify(call.body) : "");
  } catch (cause) {
    throw new RowlockError("invalid", `the request cannot be encoded: ${messageOf(cause)}`, { cause });
  }
  if (body.length <= MAX_BODY / 3 || Buffer.byteLength(body) <= MAX_BODY) return body;
  const message = `the request body is too large: it has ${Buffer.byteLength(body)} bytes, and the limit is ${MAX_BODY}`;
  throw new RowlockError("invalid", `${message}; see ${LARGE_VALUES}`, { reason: "too_large" });
}

/** Returns the error with which a call ends. */
function ended(error: RowlockError, doubts: Set<Member> | undefined): RowlockError {
  if (!doubts?.size) return error;
  return new RowlockError("unknown_outcome", `the call may or may not have been executed: ${error.message}`, {
    cause: error,
  });
}

/** Doubles with every failure, with jitter so that clients do not return together. */
export function backoff(failures: number): number {
  return Math.min(FIRST_PAUSE * 2 ** Math.min(failures - 1, 10), LONGEST_PAUSE) * (0.5 + Math.random() / 2);
}
