import { randomUUID } from "node:crypto";
import { sleep } from "../duration.js";
import { type ApiError, errorOf, RowlockError } from "../errors.js";
import type { Caller } from "../transport/caller.js";
import type { LeasedTask } from "./leased-task.js";
import type { Suspension } from "./outcome.js";

// This file makes the requests with which a worker reports on its tasks and leases more. One
// request, `POST /v1/sessions/{id}:exchange` (docs/api/exchange.md), lists the attempts that have started,
// delivers the outcomes of those that have ended, and asks for tasks.
//
// `Exchange.send` retries failures. If a request is rejected as a whole, because it is too large or one
// of its outcomes is malformed, it is divided until only the outcomes at fault are refused.

/** How an attempt ended, in the form of the API's `Outcome` message. */
export interface ApiOutcome {
  task_id: string;
  /** Identifies the lease under which the attempt ran. */
  token: string;

  // Exactly one of these is set.
  /** The handler's result, in base64. */
  completed?: string;
  failed?: { message: string; detail?: string; permanent: boolean; retry_after_seconds: number };
  /** Postpones the task without counting the attempt. */
  snoozed_seconds?: number;
  /** Requeues the task at once without counting the attempt. */
  released?: boolean;
  /** Counts as a death of the worker instead of a failure. The value describes it. */
  crashed?: string;
  /** The durable steps that the task waits for. */
  suspended?: Suspension;

  // These add details.
  /** With `released`: the handler was never called, so the task regains its place in the queue. */
  unstarted?: boolean | undefined;
  /** With `snoozed_seconds`: also pauses the queue's other tasks with the same fair key. */
  hold_key?: { reason: string };
  /** The attempt has started a durable step. */
  used_steps?: boolean;
  /** The recorded steps that this run of the handler did not reach. */
  missed_steps?: string[];
}

/** What a session reports and asks for in one call of `Exchange.send`. */
export interface ExchangeRequest {
  /** The tokens of the leases to report as started. */
  started?: string[];
  outcomes?: ApiOutcome[];
  /** The most tasks to lease. The default is none. */
  maxTasks?: number;
  /** Makes the request a long poll, which this signal ends. */
  poll?: AbortSignal;
}

/** The result of `Exchange.send`. */
export interface ExchangeResponse {
  tasks: LeasedTask[];
  /** Why outcomes and starts were refused, by lease token. All other outcomes of the request are recorded. */
  refused: Map<string, RowlockError>;
  /** An operator has asked the worker to drain. */
  drain: boolean;
}

/** The body of a response from `:exchange`. Empty fields may be missing. */
interface ApiResponse {
  tasks?: LeasedTask[];
  refused?: { token: string; status: ApiError }[];
  drain?: boolean;
}

/** How long a poll waits for tasks. It is a third of the server's limit and of nginx's default read timeout. */
const POLL_SECONDS = 20;

/** The pause after an error that specifies none, in milliseconds. It allows four retries a second. */
const RETRY_PAUSE = 250;

/**
 * Sends starts and outcomes and leases tasks in one request.
 *
 * Invariant: all retries of an `:exchange` request have the same ID, so that the server can repeat its leases.
 */
export class Exchange {
  /** The last error that was logged since a request succeeded. It is not logged again. */
  #lastWarning = "";

  constructor(
    private readonly link: Caller,
    /** The ID of the worker's session on the servers. */
    private readonly session: string,
    /** Cancels all requests except long polls, which bring their own signal. */
    private readonly signal: AbortSignal,
  ) {}

  /** Retries until it succeeds. It throws only if a signal is aborted, the session is gone, or access is denied. */
  async send(request: ExchangeRequest): Promise<ExchangeResponse> {
    const signal = request.poll ?? this.signal;
    const requestId = request.maxTasks ? randomUUID() : undefined;
    for (;;) {
      try {
        const response = await this.#attempt(request, requestId, signal);
        this.#lastWarning = "";
        return response;
      } catch (e) {
        const isRetryable = RowlockError.is(e) && !endsSession(e);
        if (signal.aborted || !isRetryable) throw e;
        this.#warnOnce(e.message);
        await sleep(e.retryAfter || RETRY_PAUSE, signal);
      }
    }
  }

  /** Logs a failure unless it repeats the previous one, so that retries do not flood the log. */
  #warnOnce(message: string): void {
    if (message === this.#lastWarning) return;
    this.link.logger.warn(`rowlock: a worker request failed, retrying: ${message}`);
    this.#lastWarning = message;
  }

  /** Sends a request, and divides it if it is rejected. Other errors are thrown, and `send` decides whether to retry. */
  async #attempt(
    request: ExchangeRequest,
    requestId: string | undefined,
    signal: AbortSignal,
  ): Promise<ExchangeResponse> {
    const { started, outcomes = [], maxTasks } = request;
    const wait = request.poll ? POLL_SECONDS : undefined;
    try {
      const response = await this.link.call<ApiResponse>({
        method: "POST",
        path: `/sessions/${this.session}:exchange`,
        body: { started, outcomes, max_tasks: maxTasks, wait_seconds: wait, request_id: requestId },
        once: true,
        retryFor: Number.POSITIVE_INFINITY,
        wait: (wait ?? 0) * 1000,
        signal,
      });
      return readResponse(response);
    } catch (e) {
      const [first] = outcomes;
      if (!RowlockError.is(e, "invalid") || !first) throw e;
      const isAlone = outcomes.length === 1 && !started?.length && !maxTasks;
      if (!isAlone) return this.#inHalves(request);
      return { tasks: [], refused: new Map([[first.token, e]]), drain: false };
    }
  }

  /** Divides a request. Only the second half reports starts and leases tasks. */
  async #inHalves({ outcomes = [], ...rest }: ExchangeRequest): Promise<ExchangeResponse> {
    const half = Math.ceil(outcomes.length / 2);
    const first = await this.send({ outcomes: outcomes.slice(0, half) });
    const second = await this.send({ ...rest, outcomes: outcomes.slice(half) });
    const refused = new Map([...first.refused, ...second.refused]);
    return { ...second, refused };
  }
}

/** Fills in the missing fields of a response, and converts its refusals to errors. */
function readResponse(response: ApiResponse): ExchangeResponse {
  const refused = new Map<string, RowlockError>();
  for (const { token, status } of response.refused ?? []) {
    refused.set(token, errorOf(status));
  }
  return {
    tasks: response.tasks ?? [],
    refused,
    drain: response.drain === true,
  };
}

/** Reports whether an error means that the session can make no further requests. */
function endsSession(e: RowlockError): boolean {
  return e.code === "denied" || e.code === "closed" || e.reason === "unknown_session";
}
