// HTTP transport. URLs are relative to the page, so the dashboard works under any path prefix.

import { session } from "./session";

/** A failed request. */
export class Failure extends Error {
  constructor(
    message: string,
    /** The HTTP status, or 0 without a response. */
    readonly status: number,
    /** The API's reason code, or "unreachable" if the API itself did not respond. */
    readonly reason: string,
  ) {
    super(message);
  }

  get unreachable(): boolean {
    return this.reason === "unreachable";
  }

  /** Whether the same request may succeed later. A write that failed this way may have been applied. */
  get transient(): boolean {
    return this.unreachable || this.status === 429 || (this.status >= 500 && this.status !== 501);
  }
}

export const toFailure = (e: unknown) => (e instanceof Failure ? e : new Failure(e instanceof Error ? e.message : String(e), 0, ""));

const unreachable = (detail: string, status = 0) => new Failure(`Cannot reach the server: ${detail}.`, status, "unreachable");

export interface ApiRequest {
  method: string;
  url: string;
  body?: unknown;
  /** The reason for the audit log. */
  reason?: string;
}

/** Called when a request is so slow that it may be waiting for one of the browser's six connections to the server. */
export const onSlowRequest = new Set<() => void>();
const slowAfter = 5000;

/** The page's path as a directory. A router may serve the page at /jobs as well as /jobs/. */
export const pageDirectory = () => location.pathname.replace(/\/?$/, "/");

/** Returns a URL that is relative to the page's directory, whether or not the page's address ends in a slash. */
function belowPage(url: string): string {
  const last = location.pathname.split("/").pop();
  return last ? `./${last}/${url}` : url;
}

/** Encodes text as UTF-8 for a header, because fetch sends each character as one byte. A header cannot contain control characters. */
function headerValue(text: string): string {
  return String.fromCharCode(...new TextEncoder().encode(text.replace(/\p{Cc}/gu, " ")));
}

/** Sends a request and returns the response, whatever its status. */
export async function open({ method, url, body, reason }: ApiRequest, signal?: AbortSignal): Promise<Response> {
  const headers: Record<string, string> = {};
  if (session.token) headers.Authorization = `Bearer ${session.token}`;
  if (body !== undefined) headers["Content-Type"] = "application/json";
  if (reason) headers["Rowlock-Reason"] = headerValue(reason);
  const slow = setTimeout(() => {
    for (const listener of onSlowRequest) listener();
  }, slowAfter);
  try {
    const init: RequestInit = { method, headers, body: JSON.stringify(body), signal, cache: "no-store", credentials: "same-origin" };
    return await fetch(belowPage(url), init);
  } catch (e) {
    throw networkFailure(e, signal);
  } finally {
    clearTimeout(slow);
  }
}

function networkFailure(e: unknown, signal: AbortSignal | undefined): unknown {
  if (!signal?.aborted) return unreachable("the connection failed");
  return signal.reason?.name === "TimeoutError" ? unreachable("the request timed out") : e;
}

/** Returns the body of a successful response. */
async function sendForText(request: ApiRequest, signal?: AbortSignal): Promise<string> {
  const token = session.token;
  const response = await open(request, signal);
  const text = await response.text().catch((e) => Promise.reject(networkFailure(e, signal)));
  if (response.ok) return text;
  const failure = failureOf(response.status, parse(text), token);
  const rotated = failure.status === 401 && token && session.token && session.token !== token;
  return rotated ? sendForText(request, signal) : Promise.reject(failure);
}

/** Returns the JSON object of a successful response. Anything else, such as a proxy's sign-in page, is a failure. */
export async function send(request: ApiRequest, signal?: AbortSignal): Promise<unknown> {
  const body = parse(await sendForText(request, signal));
  if (typeof body !== "object" || body === null) throw unreachable("a proxy returned a page instead of the API's response", 200);
  return body;
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Interprets an error response. One that does not have the API's format comes from a proxy. */
export function failureOf(status: number, body: unknown, token: string): Failure {
  const { code, message, reason = "" } = (body ?? {}) as { code?: unknown; message?: unknown; reason?: string };
  if (typeof code !== "number" || code > 16 || typeof message !== "string") return unreachable(`a proxy returned status ${status}`, status);
  if (status === 401 && reason !== "no_certificate") session.rejected(token);
  // The server's message has details of its connection to the leader.
  if (reason === "unknown_outcome")
    return new Failure("The cluster's leader did not answer, so the outcome is unknown. Try again.", status, reason);
  return new Failure(message, status, reason);
}
