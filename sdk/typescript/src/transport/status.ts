// The HTTP statuses that the transport tells apart.

/** Status codes by name (RFC 9110, and nginx for 499). */
export const Status = {
  OK: 200,
  MULTIPLE_CHOICES: 300,
  BAD_REQUEST: 400,
  UNAUTHORIZED: 401,
  FORBIDDEN: 403,
  NOT_FOUND: 404,
  METHOD_NOT_ALLOWED: 405,
  PROXY_AUTHENTICATION_REQUIRED: 407,
  REQUEST_TIMEOUT: 408,
  CONTENT_TOO_LARGE: 413,
  MISDIRECTED_REQUEST: 421,
  TOO_EARLY: 425,
  TOO_MANY_REQUESTS: 429,
  CLIENT_CLOSED_REQUEST: 499,
  SERVICE_UNAVAILABLE: 503,
} as const;

/**
 * What a status means in a response that is not from the API:
 *
 * - `denied`: the credentials were refused.
 * - `too_large`: the body exceeds a proxy's limit.
 * - `not_forwarded`: the request did not reach a server, and may do so later.
 * - `maybe_forwarded`: a server may have applied the request.
 * - `wrong_address`: something other than the API is at this address.
 * - `refused`: a proxy refuses this request for another reason.
 */
export type Meaning = "denied" | "too_large" | "not_forwarded" | "maybe_forwarded" | "wrong_address" | "refused";

const MEANINGS: ReadonlyMap<number, Meaning> = new Map([
  [Status.UNAUTHORIZED, "denied"],
  [Status.FORBIDDEN, "denied"],
  [Status.PROXY_AUTHENTICATION_REQUIRED, "denied"],
  [Status.CONTENT_TOO_LARGE, "too_large"],
  [Status.REQUEST_TIMEOUT, "not_forwarded"],
  [Status.TOO_EARLY, "not_forwarded"],
  [Status.TOO_MANY_REQUESTS, "not_forwarded"],
  [Status.NOT_FOUND, "wrong_address"],
  [Status.METHOD_NOT_ALLOWED, "wrong_address"],
  [Status.MISDIRECTED_REQUEST, "wrong_address"],
]);

/** Returns the meaning of a proxy's status. The class of the status decides, unless it is listed. */
export function meaningOf(status: number): Meaning {
  if (status < Status.MULTIPLE_CHOICES) return "maybe_forwarded";
  if (status < Status.BAD_REQUEST) return "wrong_address";
  if (status < Status.CLIENT_CLOSED_REQUEST) return MEANINGS.get(status) ?? "refused";
  return "maybe_forwarded";
}
