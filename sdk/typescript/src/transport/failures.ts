// Classifies the result of one attempt, as the transport policy in sdk/conformance/README.md specifies.
import { type ApiError, type ErrorCode, errorOf, isApiError, RowlockError } from "../errors.js";
import type { NoResponse, Response } from "./http.js";
import type { Member } from "./member.js";
import { meaningOf, Status } from "./status.js";
import { NoTunnel } from "./tunnel.js";

/**
 * Where an attempt has failed:
 *
 * - `api`: a server returned an error.
 * - `path`: the network or a proxy failed.
 * - `setup`: the address or the TLS settings look wrong. That is permanent unless the client has reached a server before.
 */
type Source = "api" | "path" | "setup";

/** A failed attempt. */
export class Failure {
  readonly source: Source;
  /** Whether the request may have been applied. */
  readonly isUncertain: boolean;
  /** Whether the server asked for a retry at the same address. */
  readonly retriesHere: boolean;

  constructor(
    readonly error: RowlockError,
    details: { source: Source; isUncertain?: boolean; retriesHere?: boolean },
  ) {
    this.source = details.source;
    this.isUncertain = details.isUncertain ?? false;
    this.retriesHere = details.retriesHere ?? false;
  }
}

/** A proxy's refusal of a large request. Unlike a server's `too_large`, which may concern one task, it concerns the whole body. */
export class ProxyLimitError extends RowlockError {}

type Reasons = ReadonlySet<string | undefined>;

/** The reasons for which a server is unavailable before it has proposed the request. */
const NOT_PROPOSED: Reasons = new Set(["not_leader", "stopping", "feature_level", "second_cluster"]);

/** The reasons for which the servers no longer know whether they applied an earlier attempt. */
const FORGOTTEN: Reasons = new Set(["unknown_producer", "sequence_forgotten", "restored"]);

/** The codes with which a server refuses a request after it has looked for an earlier attempt. */
const REFUSALS: readonly ErrorCode[] = ["invalid", "not_found", "conflict", "state"];

/** How much of a proxy's page is examined, and how much of its text an error quotes. */
const MAX_PAGE = 1_000;
const MAX_EXCERPT = 200;

/** What Go's HTTP server and nginx respond to plain HTTP on a TLS port. */
const WANTS_TLS = /to an HTTPS server|sent to HTTPS port/;

/** Reports whether the same request may succeed later. */
export function isRetryable({ code, retryAfter }: RowlockError): boolean {
  return code === "unavailable" || (code === "overloaded" && retryAfter !== undefined);
}

/** Reports whether the servers no longer know if they applied an earlier attempt. */
export function isForgotten(error: RowlockError): boolean {
  return FORGOTTEN.has(error.reason);
}

/** Reports whether a server's error proves that no earlier attempt was applied: it would have replayed that response. */
export function isFinal(error: RowlockError): boolean {
  const isRefusal = REFUSALS.some((code) => RowlockError.is(error, code));
  return isRefusal && !isForgotten(error);
}

/** Returns the message in a response, or its failure. */
export function decode(member: Member, response: Response): object | Failure {
  const message = parseObject(response.body);
  if (message && response.status === Status.OK) return message;
  if (message && isApiError(message)) return ofApi(message, response);
  return ofProxy(member, response);
}

/** Returns the JSON object in a body, or undefined if the body is anything else. */
function parseObject(body: string): object | undefined {
  try {
    const value: unknown = JSON.parse(body);
    const isObject = typeof value === "object" && value !== null && !Array.isArray(value);
    return isObject ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Classifies a server's error. */
function ofApi(message: ApiError, { retryAfter }: Response): Failure {
  const error = errorOf(message, { retryAfter });
  const mayBeProposed = error.code === "unavailable" && !NOT_PROPOSED.has(error.reason);
  return new Failure(error, {
    source: "api",
    isUncertain: mayBeProposed || error.code === "internal",
    retriesHere: message.details?.retry === "here",
  });
}

/** Classifies a response that is not from the API. */
export function ofProxy(member: Member, { status, body, retryAfter }: Response): Failure {
  const excerpt = excerptOf(body);
  if (status === Status.BAD_REQUEST && WANTS_TLS.test(excerpt)) {
    const message = `the server at ${member} requires TLS: write https://, and name its authority with tls.ca`;
    return new Failure(new RowlockError("denied", message), { source: "setup" });
  }

  // A member also returns a plain 503 until it has a cluster.
  const origin = status === Status.SERVICE_UNAVAILABLE ? "" : ", which is not a Rowlock response";
  const text = `${member} returned HTTP ${status}${origin}${excerpt && `: ${excerpt}`}`;
  switch (meaningOf(status)) {
    case "denied":
      return new Failure(new RowlockError("denied", text), { source: "path" });
    case "refused":
      return new Failure(new RowlockError("invalid", text), { source: "path" });
    case "not_forwarded":
      return new Failure(new RowlockError("unavailable", text, { retryAfter }), { source: "path" });
    case "maybe_forwarded":
      return new Failure(new RowlockError("unavailable", text, { retryAfter }), { source: "path", isUncertain: true });
    case "too_large": {
      const message = `the request is too large for the proxy: ${text}`;
      return new Failure(new ProxyLimitError("invalid", message, { reason: "too_large" }), { source: "path" });
    }
    case "wrong_address": {
      const message = `${text}. Check the path prefix and the HTTP port, 7302 by default`;
      return new Failure(new RowlockError("invalid", message), { source: "setup" });
    }
  }
}

/** Returns the start of a page's text, on one line and without its HTML tags. */
function excerptOf(page: string): string {
  const text = page.slice(0, MAX_PAGE).replace(/<[^>]*>/g, " ");
  const line = text.replace(/\s+/g, " ").trim();
  return line.slice(0, MAX_EXCERPT);
}

/** A network error that points to wrong settings. */
interface Misconfiguration {
  /** Matches the error's code, a space and its message. */
  signature: RegExp;
  advice(member: Member, text: string): string;
}

/** The first match counts. */
const MISCONFIGURATIONS: readonly Misconfiguration[] = [
  {
    signature: /^TLS_FILES|^ERR_OSSL_(PEM|X509)/,
    advice: (_, text) => `the TLS files can't be used: ${text}`,
  },
  {
    signature: /certificate.required|alert (bad certificate|unknown ca|certificate expired)/i,
    advice: (member) =>
      `the server at ${member} requires a client's certificate: set tls.cert and tls.key to a valid one`,
  },
  {
    signature: /wrong.version.number|packet length too long/i,
    advice: (member) => `the server at ${member} does not use TLS: write http://`,
  },
  {
    signature: /^\w*ALTNAME/,
    advice: (member, text) => `the certificate of ${member} is for another host: ${text}`,
  },
  {
    signature: /^\w*(CERT|SIGNATURE|SIGNED|ISSUER)/,
    advice: (member, text) =>
      `the certificate of ${member} is refused (${text}): name its authority with tls.ca or ROWLOCK_TLS_CA`,
  },
  {
    signature: /^NOT_HTTP/,
    advice: (member) =>
      `${member} does not speak HTTP: is that the gRPC port? Set the HTTP port, 7302 by default, in ROWLOCK_URL`,
  },
];

/** The codes of Node.js and Bun for a port on which nothing listens. */
const REFUSED = /ECONNREFUSED|ConnectionRefused/;

/** Classifies an attempt that got no complete response. */
export function ofNetwork(member: Member, { cause, sent }: NoResponse): Failure {
  const text = cause.message || cause.code || "unknown error";
  const signature = `${cause.code} ${cause.message}`;
  const known = MISCONFIGURATIONS.find((candidate) => candidate.signature.test(signature));
  if (known) {
    const error = new RowlockError("denied", known.advice(member, text), { cause });
    return new Failure(error, { source: "setup" });
  }

  const message = REFUSED.test(signature)
    ? `no server at ${member} (connection refused): start one with 'rowlock dev', or set ROWLOCK_URL`
    : `${sent ? "no response from" : "no server at"} ${member} (${text})`;
  const isDenied = cause instanceof NoTunnel && meaningOf(cause.status) === "denied";
  const error = new RowlockError(isDenied ? "denied" : "unavailable", message, { cause });
  return new Failure(error, { source: "path", isUncertain: sent });
}
