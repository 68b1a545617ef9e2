import { randomUUID } from "node:crypto";
import { part } from "../api.js";
import { performance } from "../clock.js";
import { sleep } from "../duration.js";
import { type ApiError, errorOf, RowlockError } from "../errors.js";
import type { Caller } from "../link.js";
import type { Suspension } from "./outcome.js";
import type { LeasedTask } from "./running.js";

/** The outcome of an attempt in the API's form. It has exactly one of the optional fields, besides the last four. */
export interface ApiOutcome {
  task_id: string;
  token: string;
  completed?: string;
  failed?: { message: string; permanent: boolean; retry_after_seconds: number };
  snoozed_seconds?: number;
  released?: boolean;
  crashed?: string;
  suspended?: Suspension;
  unstarted?: boolean | undefined;
  hold_key?: { reason: string };
  used_steps?: boolean;
  missed_steps?: string[];
}

export interface ExchangeRequest {
  started?: string[];
  outcomes?: ApiOutcome[];
  maxTasks?: number;
  /** Makes the request a long poll, which this signal ends. */
  poll?: AbortSignal;
}

export interface ExchangeResponse {
  tasks: LeasedTask[];
  /** By token. All other outcomes of the request are recorded. */
  refused: Map<string, RowlockError>;
  drain: boolean;
}

interface ApiResponse {
  tasks?: LeasedTask[];
  refused?: { token: string; status: ApiError }[];
  drain?: boolean;
}

const POLL_SECONDS = 20;
/** How long the separate routes are used before `:exchange` is tried again. */
const FALLBACK_TIME = 60_000;
const RETRY_PAUSE = 250;

/** Sends starts and outcomes and leases tasks in one request, or in several if the server is too old for that. */
export class Exchange {
  /** Whether the last request used `:exchange`. */
  supported = false;
  #fallbackUntil = 0;
  #lastWarning = "";

  constructor(
    private readonly link: Caller,
    private readonly session: string,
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
        if (signal.aborted || !RowlockError.is(e) || endsSession(e)) throw e;
        if (e.message !== this.#lastWarning)
          this.link.logger.warn(`rowlock: a worker request failed, retrying: ${e.message}`);
        this.#lastWarning = e.message;
        await sleep(e.retryAfter || RETRY_PAUSE, signal);
      }
    }
  }

  async #attempt(
    request: ExchangeRequest,
    requestId: string | undefined,
    signal: AbortSignal,
  ): Promise<ExchangeResponse> {
    if (performance.now() < this.#fallbackUntil) return this.#separately(request, signal);
    const { started, outcomes = [], maxTasks, poll } = request;
    const wait = poll ? POLL_SECONDS : undefined;
    try {
      const body = { started, outcomes, max_tasks: maxTasks, wait_seconds: wait, request_id: requestId };
      const response = await this.#post<ApiResponse>(`/sessions/${this.session}:exchange`, body, signal, wait);
      this.supported = true;
      const refused = new Map(response.refused?.map((r) => [r.token, errorOf(r.status)]));
      return { tasks: response.tasks ?? [], refused, drain: response.drain === true };
    } catch (e) {
      if (!RowlockError.is(e) || endsSession(e) || (e.code !== "invalid" && e.code !== "not_found")) throw e;
      if (e.reason === "too_large")
        return outcomes.length > 1 ? this.#inHalves(request) : this.#separately(request, signal);
      // The route is missing, or one outcome makes the whole request invalid. The separate routes handle both.
      this.supported = false;
      this.#fallbackUntil = performance.now() + FALLBACK_TIME;
      return this.#separately(request, signal);
    }
  }

  async #inHalves({ outcomes = [], ...rest }: ExchangeRequest): Promise<ExchangeResponse> {
    const half = outcomes.length >> 1;
    const first = await this.send({ outcomes: outcomes.slice(0, half) });
    const second = await this.send({ ...rest, outcomes: outcomes.slice(half) });
    return { ...second, refused: new Map([...first.refused, ...second.refused]) };
  }

  async #separately(request: ExchangeRequest, signal: AbortSignal): Promise<ExchangeResponse> {
    const { started = [], outcomes = [], maxTasks, poll } = request;
    const response: ExchangeResponse = { tasks: [], refused: new Map(), drain: false };
    const report = async (outcome: ApiOutcome): Promise<void> => {
      const [verb, body] = separateRequest(outcome);
      try {
        await this.#post(`/tasks/${part(outcome.task_id)}:${verb}`, { token: outcome.token, ...body }, signal);
      } catch (e) {
        if (!(["invalid", "state", "not_found"] as const).some((code) => RowlockError.is(e, code))) throw e;
        response.refused.set(outcome.token, e as RowlockError);
      }
    };
    const lease = async (): Promise<void> => {
      const wait = poll ? POLL_SECONDS : undefined;
      const body = { max_tasks: maxTasks, wait_seconds: wait };
      try {
        response.tasks =
          (await this.#post<ApiResponse>(`/sessions/${this.session}:lease`, body, signal, wait)).tasks ?? [];
      } catch (e) {
        if (!RowlockError.is(e) || e.reason !== "session_draining") throw e;
        response.drain = true;
      }
    };
    // If an outcome fails and the request is retried, the server releases the tasks leased here, because no heartbeat lists them.
    await Promise.all([...outcomes.map(report), maxTasks && lease()]);
    if (started.length > 0) await this.confirm();
    return response;
  }

  #post<T>(path: string, body: object, signal: AbortSignal, waitSeconds = 0): Promise<T> {
    const retryFor = Number.POSITIVE_INFINITY;
    return this.link.call<T>({ method: "POST", path, body, once: true, retryFor, wait: waitSeconds * 1000, signal });
  }
}

function endsSession(e: RowlockError): boolean {
  return e.code === "denied" || e.code === "closed" || e.reason === "unknown_session";
}

function separateRequest(o: ApiOutcome): [verb: string, body: object] {
  if (o.completed !== undefined) return ["complete", { result: o.completed, missed_steps: o.missed_steps }];
  if (o.snoozed_seconds !== undefined) return ["snooze", { delay_seconds: o.snoozed_seconds, hold_key: o.hold_key }];
  if (o.suspended) return ["suspend", { suspension: o.suspended, missed_steps: o.missed_steps }];
  if (o.released) return ["release", { unstarted: o.unstarted }];
  return ["fail", { failure: o.failed ?? { message: o.crashed } }];
}
