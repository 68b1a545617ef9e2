import { sleep } from "../duration.js";
import { Grpc } from "../errors.js";
import type { ApiOutcome } from "../worker/exchange.js";
import type { HeartbeatListener, SessionHeartbeats } from "../worker/heartbeats.js";
import type { LeasedTask } from "../worker/leased-task.js";
import type { Outcome } from "../worker/outcome.js";
import type { Stored } from "./records.js";
import { notFound } from "./refusals.js";
import type { Route } from "./router.js";

/** A task that has started. The controller is aborted if it is cancelled. */
export interface Started {
  given: LeasedTask;
  stop: AbortController;
}

/** The tasks, as the sessions see them. */
export interface SessionHost {
  next(accepts: (t: Stored) => boolean): Stored | undefined;
  lease(t: Stored): Started;
  settle(t: Stored, outcome: Outcome): void;
}

interface ApiWorker {
  queues: { queue: string; max_running?: number }[];
  kinds: string[];
}

interface ApiExchange {
  outcomes?: ApiOutcome[];
  max_tasks?: number;
  wait_seconds?: number;
}

interface Session {
  worker: ApiWorker;
  /** By token. */
  leases: Map<string, Stored>;
  listener?: HeartbeatListener;
}

/** A long poll looks for tasks this often, in milliseconds. Nothing announces that a test has moved a fake clock. */
const POLL_INTERVAL = 5;
const STALE = { code: Grpc.FAILED_PRECONDITION, message: "the lease is lost", reason: "stale_token" };

/** The sessions of the workers that run on a test client. They never expire. */
export class Sessions {
  readonly routes: Route[] = [
    { pattern: "POST /sessions", fields: "worker", answer: ({ body }) => this.#open(body.worker as ApiWorker) },
    { pattern: "DELETE /sessions/*", answer: ({ name }) => this.#close(name) },
    {
      pattern: "POST /sessions/*:exchange",
      fields: "started outcomes max_tasks wait_seconds",
      answer: ({ name, body, signal }) => this.#exchange(name, body, signal),
    },
    { pattern: "GET /workers/*", answer: ({ name }) => this.#describe(name) },
  ];

  readonly #sessions = new Map<string, Session>();
  #last = 0;

  constructor(private readonly host: SessionHost) {}

  #open(worker: ApiWorker): object {
    const session_id = String(++this.#last);
    this.#sessions.set(session_id, { worker, leases: new Map() });
    return { session_id, ttl_seconds: 30 };
  }

  #close(id: string): object {
    for (const t of this.#session(id).leases.values()) this.host.settle(t, { kind: "released" });
    this.#sessions.delete(id);
    return {};
  }

  #describe(id: string): object {
    const session = this.#session(id);
    return { worker: { running: session.leases.size }, has_backlog: this.#next(session) !== undefined };
  }

  async #exchange(id: string, request: ApiExchange, signal: AbortSignal | undefined): Promise<object> {
    const { outcomes = [], max_tasks = 0, wait_seconds } = request;
    const session = this.#session(id);
    const refused: object[] = [];
    for (const outcome of outcomes) {
      const t = session.leases.get(outcome.token);
      session.leases.delete(outcome.token);
      if (t) this.host.settle(t, { ...settledOf(outcome), missed: outcome.missed_steps });
      else refused.push({ token: outcome.token, status: STALE });
    }
    while (wait_seconds && !signal?.aborted && !this.#next(session)) await sleep(POLL_INTERVAL, signal);
    return { refused, tasks: signal?.aborted ? [] : this.#lease(session, max_tasks) };
  }

  /** Replaces the heartbeat thread of a session. */
  heartbeats(id: string, listener: HeartbeatListener): SessionHeartbeats {
    const { leases } = Object.assign(this.#session(id), { listener });
    return {
      post(m) {
        if (m.type !== "progress") return;
        const { token, percent, message } = m.progress;
        Object.assign(leases.get(token) ?? {}, { progress: { percent, message } });
      },
      confirm: async () => [],
      closeSession: () => {},
      stop: async () => {},
    };
  }

  #lease(session: Session, limit: number): LeasedTask[] {
    const tasks: LeasedTask[] = [];
    for (let t = this.#next(session); t && tasks.length < limit; t = this.#next(session)) {
      const { given, stop } = this.host.lease(t);
      const { token } = given;
      session.leases.set(token, t);
      stop.signal.addEventListener("abort", () => {
        session.leases.delete(token);
        // The response with this lease may still be on its way to the worker.
        void sleep(0).then(() => session.listener?.revoked([{ token, reason: "cancelled" }]));
      });
      tasks.push({ ...given });
      given.onCancelling = () => session.listener?.cancelling([token]);
    }
    return tasks;
  }

  #next({ worker: { queues, kinds }, leases }: Session): Stored | undefined {
    const running = (queue: string): number => [...leases.values()].filter((t) => t.queue === queue).length;
    return this.host.next(
      (t) =>
        ((kinds.length === 0 && !t.failure) || kinds.includes(t.kind)) &&
        queues.some((q) => isServed(t.queue, q.queue) && (!q.max_running || running(t.queue) < q.max_running)),
    );
  }

  #session(id: string): Session {
    const session = this.#sessions.get(id);
    if (!session) throw notFound(`there is no session ${id}`, "unknown_session");
    return session;
  }
}

function isServed(queue: string, pattern: string): boolean {
  return new RegExp(`^${pattern.split("*").map(RegExp.escape).join(".*")}$`).test(queue);
}

function settledOf({ completed, failed, snoozed_seconds, hold_key, suspended }: ApiOutcome): Outcome {
  if (completed !== undefined) return { kind: "completed", result: undefined, bytes: Buffer.from(completed, "base64") };
  if (snoozed_seconds !== undefined)
    return { kind: "snoozed", delay: snoozed_seconds * 1000, ...(hold_key && { keyHold: hold_key }) };
  if (suspended) return { kind: "suspended", ...suspended };
  if (!failed) return { kind: "released" };
  const { message, detail, permanent, retry_after_seconds } = failed;
  return {
    kind: "failed",
    error: undefined,
    crashed: false,
    message,
    detail: detail ? Buffer.from(detail, "base64") : undefined,
    permanent,
    retryAfter: retry_after_seconds * 1000,
  };
}
