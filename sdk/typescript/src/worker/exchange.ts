import { randomUUID } from "node:crypto";
import { part } from "../api.js";
import { performance } from "../clock.js";
import { sleep } from "../duration.js";
import { type ApiError, errorOf, RowlockError } from "../errors.js";
import type { Caller } from "../link.js";
import type { LeasedTask } from "./leased-task.js";
import type { Suspension } from "./outcome.js";

// This file makes the requests with which a worker reports on its tasks and leases more. Normally one
// request, `POST /v1/sessions/{id}:exchange` (docs/api/exchange.md), lists the attempts that have started,
// delivers the outcomes of those that have ended, and asks for tasks.
//
// `Exchange.send` retries failures, and hides two complications from its caller, the `Session`:
//
// - A request that is too large is halved until its parts are accepted.
// - An older server lacks the route, and one malformed outcome can invalidate a whole request. In both
//   cases, the separate routes are used for `FALLBACK_TIME`: one request for each outcome, such as
//   `:complete` or `:fail`, `:lease` for the tasks, and a heartbeat for the starts.

/** How an attempt ended, in the form of the API's `Outcome` message. */
export interface ApiOutcome {
  task_id: string;
  /** Identifies the lease under which the attempt ran. */
  token: string;

  // Exactly one of these is set.
  /** The handler's result, in base64. */
  completed?: string;
  failed?: { message: string; permanent: boolean; retry_after_seconds: number };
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

/** The result of `Exchange.send`, whichever routes it used. */
export interface ExchangeResponse {
  tasks: LeasedTask[];
  /** Why outcomes were refused, by lease token. All other outcomes of the request are recorded. */
  refused: Map<string, RowlockError>;
  /** An operator has asked the worker to drain. */
  drain: boolean;
}

/** The body of a response from `:exchange` or `:lease`. Empty fields may be missing. */
interface ApiResponse {
  tasks?: LeasedTask[];
  refused?: { token: string; status: ApiError }[];
  drain?: boolean;
}

/** How long a poll waits for tasks. It is a third of the server's limit and of nginx's default read timeout. */
const POLL_SECONDS = 20;

/**
 * How long the separate routes are used before `:exchange` is tried again, in milliseconds. A worker
 * notices an upgrade within a minute, for about one failed request a minute until then.
 */
const FALLBACK_TIME = 60_000;

/** The pause after an error that specifies none, in milliseconds. It allows four retries a second. */
const RETRY_PAUSE = 250;

/**
 * Sends starts and outcomes and leases tasks in one request, or in several if the server is too old for that.
 *
 * Invariant: all retries of an `:exchange` request have the same ID, so that the server can repeat its leases.
 */
export class Exchange {
  /** Whether the last request used `:exchange`. */
  supported = false;
  /** Until this time, requests use the separate routes. */
  #fallbackUntil = 0;
  /** The last error that was logged since a request succeeded. It is not logged again. */
  #lastWarning = "";

  constructor(
    private readonly link: Caller,
    /** The ID of the worker's session on the servers. */
    private readonly session: string,
    /** Cancels all requests except long polls, which bring their own signal. */
    private readonly signal: AbortSignal,
    /** Reports starts through a heartbeat. */
    private readonly confirm: () => Promise<void>,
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

  /**
   * Tries `:exchange`, and splits the request or uses the separate routes if it is rejected. Other errors
   * are thrown, and `send` decides whether to retry.
   */
  async #attempt(
    request: ExchangeRequest,
    requestId: string | undefined,
    signal: AbortSignal,
  ): Promise<ExchangeResponse> {
    if (performance.now() < this.#fallbackUntil) return this.#separately(request, signal);

    const outcomes = request.outcomes ?? [];
    const wait = request.poll ? POLL_SECONDS : undefined;
    const body = {
      started: request.started,
      outcomes,
      max_tasks: request.maxTasks,
      wait_seconds: wait,
      request_id: requestId,
    };

    try {
      const response = await this.#post<ApiResponse>(`/sessions/${this.session}:exchange`, body, signal, wait);
      this.supported = true;
      return readResponse(response);
    } catch (e) {
      if (!RowlockError.is(e) || endsSession(e)) throw e;
      const isRejected = e.code === "invalid" || e.code === "not_found";
      if (!isRejected) throw e;

      if (e.reason === "too_large") {
        if (outcomes.length > 1) return this.#inHalves(request);
        return this.#separately(request, signal);
      }

      // The route is missing, or one outcome makes the whole request invalid. The separate routes handle both.
      this.supported = false;
      this.#fallbackUntil = performance.now() + FALLBACK_TIME;
      return this.#separately(request, signal);
    }
  }

  /** Splits a request that is too large. Only the second half reports starts and leases tasks. */
  async #inHalves({ outcomes = [], ...rest }: ExchangeRequest): Promise<ExchangeResponse> {
    const half = Math.floor(outcomes.length / 2);
    const first = await this.send({ outcomes: outcomes.slice(0, half) });
    const second = await this.send({ ...rest, outcomes: outcomes.slice(half) });
    const refused = new Map([...first.refused, ...second.refused]);
    return { ...second, refused };
  }

  /** Does the work of `:exchange` with one request per outcome, one for the leases, and a heartbeat. */
  async #separately(request: ExchangeRequest, signal: AbortSignal): Promise<ExchangeResponse> {
    const { started = [], outcomes = [] } = request;
    const response: ExchangeResponse = { tasks: [], refused: new Map(), drain: false };

    const calls = outcomes.map((outcome) => this.#report(outcome, response, signal));
    if (request.maxTasks) {
      // If an outcome fails and the request is retried, the server releases the tasks leased here,
      // because no heartbeat lists them.
      calls.push(this.#lease(request, response, signal));
    }
    await Promise.all(calls);

    if (started.length > 0) await this.confirm();
    return response;
  }

  /** Sends an outcome to its own route, and adds a refusal to `response`. */
  async #report(outcome: ApiOutcome, response: ExchangeResponse, signal: AbortSignal): Promise<void> {
    const [verb, body] = separateRequest(outcome);
    try {
      const path = `/tasks/${part(outcome.task_id)}:${verb}`;
      await this.#post(path, { token: outcome.token, ...body }, signal);
    } catch (e) {
      if (!refusesOutcome(e)) throw e;
      response.refused.set(outcome.token, e);
    }
  }

  /** Leases tasks through their own route, and adds them to `response`. */
  async #lease(request: ExchangeRequest, response: ExchangeResponse, signal: AbortSignal): Promise<void> {
    const wait = request.poll ? POLL_SECONDS : undefined;
    const body = { max_tasks: request.maxTasks, wait_seconds: wait };
    try {
      const leased = await this.#post<ApiResponse>(`/sessions/${this.session}:lease`, body, signal, wait);
      response.tasks = leased.tasks ?? [];
    } catch (e) {
      const isDraining = RowlockError.is(e) && e.reason === "session_draining";
      if (!isDraining) throw e;
      response.drain = true;
    }
  }

  /**
   * Posts a request that the server may hold for `waitSeconds`. `once` tells the link that the request is
   * safe to resend, which it does without a time limit.
   */
  #post<T>(path: string, body: object, signal: AbortSignal, waitSeconds = 0): Promise<T> {
    return this.link.call<T>({
      method: "POST",
      path,
      body,
      once: true,
      retryFor: Number.POSITIVE_INFINITY,
      wait: waitSeconds * 1000,
      signal,
    });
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

/** Reports whether an error rejects the outcome itself, so that resending it cannot help. */
function refusesOutcome(e: unknown): e is RowlockError {
  return RowlockError.is(e, "invalid") || RowlockError.is(e, "state") || RowlockError.is(e, "not_found");
}

/** Reports whether an error means that the session can make no further requests. */
function endsSession(e: RowlockError): boolean {
  return e.code === "denied" || e.code === "closed" || e.reason === "unknown_session";
}

/** Returns the request that reports an outcome without `:exchange`. */
function separateRequest(outcome: ApiOutcome): [verb: string, body: object] {
  if (outcome.completed !== undefined) {
    return ["complete", { result: outcome.completed, missed_steps: outcome.missed_steps }];
  }
  if (outcome.snoozed_seconds !== undefined) {
    return ["snooze", { delay_seconds: outcome.snoozed_seconds, hold_key: outcome.hold_key }];
  }
  if (outcome.suspended) {
    return ["suspend", { suspension: outcome.suspended, missed_steps: outcome.missed_steps }];
  }
  if (outcome.released) {
    return ["release", { unstarted: outcome.unstarted }];
  }

  // A crash has no route of its own.
  const failure = outcome.failed ?? { message: outcome.crashed };
  return ["fail", { failure }];
}
