// Classifies the result of one attempt, as the transport policy in sdk/conformance/README.md specifies.
import { type ApiError, type ErrorCode, errorOf, RowlockError } from "./errors.js";
import { type NoResponse, NoTunnel, type Response } from "./http.js";
import type { Member } from "./member.js";

/** A failed attempt. */
export class Failure {
  constructor(
    readonly error: RowlockError,
    /**
     * - `api`: a server's error.
     * - `path`: the network or a proxy failed.
     * - `setup`: the address or the TLS settings look wrong. That is permanent unless the client has reached a server before.
     */
    readonly source: "api" | "path" | "setup",
    /** Whether the request may have been applied. */
    readonly uncertain = false,
    /** Whether the server asked for a retry at the same address. */
    readonly stay = false,
  ) {}
}

/** A proxy's 413. Unlike a server's `too_large`, which may concern one task, it always concerns the whole body. */
export class ProxyLimitError extends RowlockError {}

/** Reports whether the same request may succeed later. */
export function isRetryable(e: RowlockError): boolean {
  return e.code === "unavailable" || (e.code === "overloaded" && e.retryAfter !== undefined);
}

/** Reports whether the servers no longer know if they applied an earlier attempt. */
export function isForgotten({ reason = "" }: RowlockError): boolean {
  return ["unknown_producer", "sequence_forgotten", "restored"].includes(reason);
}

/** Reports whether a server's error proves that no earlier attempt was applied: it would have replayed that response. */
export function isFinal(e: RowlockError): boolean {
  const isRefusal = ["invalid", "not_found", "conflict"].includes(e.code) || RowlockError.is(e, "state");
  return isRefusal && !isForgotten(e);
}

/** Returns the message in a response, or its Failure. */
export function decode(member: Member, response: Response): object | Failure {
  let message: ApiError | null = null;
  try {
    message = JSON.parse(response.body);
  } catch {
    // A proxy's response; see below.
  }
  if (typeof message !== "object" || message === null || Array.isArray(message)) return ofProxy(member, response);
  if (response.status === 200) return message;
  // Proxies have JSON errors too, with fields of the same names.
  const { code = 0, status, reason = "" } = message;
  if (!Number.isInteger(code) || code < 1 || code > 16 || typeof status !== "string") return ofProxy(member, response);
  const error = errorOf(message, { retryAfter: response.retryAfter });
  const rejected = ["not_leader", "stopping", "feature_level", "second_cluster"].includes(reason);
  const uncertain = error.code === "internal" || (error.code === "unavailable" && !rejected);
  return new Failure(error, "api", uncertain, message.details?.retry === "here");
}

/** Classifies a response that is not from the API, by its status. */
export function ofProxy(member: Member, { status, body, retryAfter }: Response): Failure {
  const excerpt = body
    .slice(0, 1000)
    .replace(/<[^>]*>/g, " ")
    .replace(/\s+/g, " ")
    .trim()
    .slice(0, 200);
  // A member also returns a plain 503 until it has a cluster.
  const origin = status === 503 ? "" : ", which is not a Rowlock response";
  const text = `${member} returned HTTP ${status}${origin}${excerpt && `: ${excerpt}`}`;
  if (status === 400 && /to an HTTPS server|sent to HTTPS port/.test(excerpt)) {
    return setup("denied", `the server at ${member} requires TLS: write https://, and name its authority with tls.ca`);
  }
  if (status === 413) {
    const message = `the request is too large for the proxy: ${text}`;
    return new Failure(new ProxyLimitError("invalid", message, { reason: "too_large" }), "path");
  }
  if ([401, 403, 407].includes(status)) return new Failure(new RowlockError("denied", text), "path");
  const uncertain = status < 300 || status >= 499;
  if (uncertain || [408, 425, 429].includes(status)) {
    return new Failure(new RowlockError("unavailable", text, { retryAfter }), "path", uncertain);
  }
  if (status < 400 || [404, 405, 421].includes(status)) {
    return setup("invalid", `${text}. Check the path prefix and the HTTP port, 7302 by default`);
  }
  return new Failure(new RowlockError("invalid", text), "path");
}

/** Errors that point to wrong settings, with advice. */
const SETUP: [pattern: RegExp, advice: (member: Member, text: string) => string][] = [
  [/^TLS_FILES|^ERR_OSSL_(PEM|X509)/, (_, text) => `the TLS files can't be used: ${text}`],
  [
    /certificate.required|alert (bad certificate|unknown ca|certificate expired)/i,
    (m) => `the server at ${m} requires a client's certificate: set tls.cert and tls.key to a valid one`,
  ],
  [/wrong.version.number|packet length too long/i, (m) => `the server at ${m} does not use TLS: write http://`],
  [/^\w*ALTNAME/, (m, text) => `the certificate of ${m} is for another host: ${text}`],
  [
    /^\w*(CERT|SIGNATURE|SIGNED|ISSUER)/,
    (m, text) => `the certificate of ${m} is refused (${text}): name its authority with tls.ca or ROWLOCK_TLS_CA`,
  ],
  [
    /^NOT_HTTP/,
    (m) => `${m} does not speak HTTP: is that the gRPC port? Set the HTTP port, 7302 by default, in ROWLOCK_URL`,
  ],
];

/** Classifies an attempt that got no complete response. */
export function ofNetwork(member: Member, { cause, sent }: NoResponse): Failure {
  const text = cause.message || cause.code || "unknown error";
  const signature = `${cause.code} ${cause.message}`;
  const advice = SETUP.find(([pattern]) => pattern.test(signature))?.[1];
  if (advice) return setup("denied", advice(member, text), cause);
  const denied = cause instanceof NoTunnel && [401, 403, 407].includes(cause.status);
  const message = /ECONNREFUSED|ConnectionRefused/.test(signature)
    ? `no server at ${member} (connection refused): start one with 'rowlock dev', or set ROWLOCK_URL`
    : `${sent ? "no response from" : "no server at"} ${member} (${text})`;
  return new Failure(new RowlockError(denied ? "denied" : "unavailable", message, { cause }), "path", sent);
}

function setup(code: ErrorCode, message: string, cause?: unknown): Failure {
  return new Failure(new RowlockError(code, message, { cause }), "setup");
}
