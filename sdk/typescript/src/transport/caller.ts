// What the rest of the SDK knows of the transport. `Link` implements it over HTTP, and the test client in memory.
import type { Logger } from "../call.js";
import type { Connection } from "./connection.js";
import type { Requirement } from "./level.js";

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

/** Handles a client's calls. */
export interface Caller {
  readonly connection: Connection;
  readonly patience: Patience;
  readonly logger: Logger;
  /** Returns the response, or throws a RowlockError. */
  call<T>(call: Call): Promise<T>;
  /** Reads an event stream as fast as the caller consumes it. It fails over after an error, but the caller retries. */
  stream(path: string, signal: AbortSignal): AsyncGenerator<string, void, undefined>;
  /** Fails over to the next address. */
  next(): void;
  /** Ends all calls, with the code `closed` or `unknown_outcome`. */
  close(): void;
}
