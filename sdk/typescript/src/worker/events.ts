// What a worker tells its program about its tasks: counters and events.
import type { EventEmitter } from "node:events";
import { logDisclosed } from "../values/secrecy.js";
import { traceOf } from "./causes.js";
import { classOf } from "./disclosure.js";
import { STOP_TIMEOUT } from "./drain.js";
import { Stopped } from "./errors.js";
import type { Lease } from "./lease.js";
import type { AttemptListener } from "./lease-surroundings.js";
import type { Failure, Outcome } from "./outcome.js";
import type { RunningTask } from "./running.js";
import { FailedTasks, type UnexpectedError, unexpectedErrors } from "./unexpected.js";
import type { WorkerClient } from "./worker-client.js";

/** A worker's counters. */
export interface WorkerStats {
  completed: number;
  failed: number;
  snoozed: number;
  /** Attempts that ended to wait for a sleep, a signal or children. */
  suspended: number;
  /** Interrupted tasks that were returned without counting an attempt. */
  released: number;
  /** Outcomes that arrived after the lease was gone. */
  refused: number;
  running: number;
}

/** A worker's events and their arguments. Outcomes are emitted after the server has recorded them. */
export interface WorkerEvents {
  /** A handler is about to run. */
  active: [task: RunningTask];
  progress: [task: RunningTask, percent: number, message: string];
  completed: [task: RunningTask, result: unknown];
  /** An attempt failed or timed out. `final` is true if it was the last one. */
  failed: [task: RunningTask, error: unknown, final: boolean];
  /** A handler or a step threw something other than `Permanent` or `RetryAfter`. `first` is true once per task and worker. */
  unexpected: [task: RunningTask, error: unknown, first: boolean];
  /** `delay` is in milliseconds. */
  snoozed: [task: RunningTask, delay: number];
  /** The task waits for a sleep, a signal or children. */
  suspended: [task: RunningTask];
  /** A handler is still running after its timeout. The worker is unhealthy until it returns. */
  stuck: [task: RunningTask];
}

const EVENTS: Record<keyof WorkerEvents, true> = {
  active: true,
  progress: true,
  completed: true,
  failed: true,
  unexpected: true,
  snoozed: true,
  suspended: true,
  stuck: true,
};
/** Node.js itself listens to these, for example in `events.once`. */
const EMITTER_EVENTS = ["error", "newListener", "removeListener"];

/** @internal Counts the outcomes of a worker, and emits its events. */
export class Reporter implements AttemptListener {
  readonly counts: Omit<WorkerStats, "running"> = {
    completed: 0,
    failed: 0,
    snoozed: 0,
    suspended: 0,
    released: 0,
    refused: 0,
  };
  readonly #failedTasks = new FailedTasks();
  /** The events that wait for a response from the server. */
  readonly #pending = new Set<Promise<void>>();

  constructor(
    private readonly emitter: EventEmitter,
    private readonly client: WorkerClient,
  ) {
    emitter.on("newListener", (event) => this.#checkName(event));
  }

  active(task: RunningTask): void {
    this.#emit("active", task);
  }

  progress(task: RunningTask, percent: number, message: string): void {
    this.#emit("progress", task, percent, message);
  }

  unexpected(task: RunningTask, error: unknown): void {
    unexpectedErrors.publish({ task, error, urls: this.client.link.connection.urls } satisfies UnexpectedError);
    const isFirst = this.#failedTasks.add(task.id);
    this.#emit("unexpected", task, error, isFirst);
  }

  stuck(task: RunningTask): void {
    this.#emit("stuck", task);
  }

  /** Reports a lease whose outcome the server has recorded, or never will. */
  settled(lease: Lease, isRecorded: boolean): void {
    const { ran, task, outcome } = lease;
    if (!ran || !outcome) return;

    if (isRecorded) {
      this.counts[outcome.kind]++;
      if (task) this.#recorded(lease, task, outcome);
      return;
    }
    if (outcome.kind !== "released") this.counts.refused++;
    // The server records a timeout by itself, usually just before the worker reports it.
    if (task && lease.stopped === "timeout") this.#emit("failed", task, new Stopped("timeout"), lease.isLastAttempt);
  }

  /** Resolves when the events of all settled leases have been emitted. */
  async flush(): Promise<void> {
    await Promise.all(this.#pending);
  }

  #recorded(lease: Lease, task: RunningTask, outcome: Outcome): void {
    switch (outcome.kind) {
      case "completed":
        this.#emit("completed", task, outcome.result);
        break;
      case "snoozed":
        this.#emit("snoozed", task, outcome.delay);
        break;
      case "suspended":
        this.#emit("suspended", task);
        break;
      case "failed":
        this.#failed(lease, task, outcome);
        break;
    }
  }

  #failed(lease: Lease, task: RunningTask, { error, crashed, permanent }: Failure): void {
    if (crashed && !lease.isGivenUp) {
      const report = this.#crashed(lease, task, error).finally(() => this.#pending.delete(report));
      this.#pending.add(report);
      return;
    }
    const isFinal = permanent || lease.isGivenUp || lease.isLastAttempt;
    this.#emit("failed", task, error, isFinal);
  }

  /** Reports the crash of a sandbox. The server decides whether it was the last, so it is asked. */
  async #crashed(lease: Lease, task: RunningTask, error: unknown): Promise<void> {
    const signal = AbortSignal.timeout(STOP_TIMEOUT);
    const stored = await this.client.get(task.id, { omitPayload: true, signal }).catch(() => undefined);
    const isFinal = stored?.state === "dead_letter" && stored.attempt === lease.given.attempt;
    if (isFinal) this.#warn(`${lease} is a dead letter, because it crashed its sandbox`);
    this.#emit("failed", task, error, isFinal);
  }

  /** Emits an event. A listener that throws does not affect the task or other listeners. */
  #emit<K extends keyof WorkerEvents>(event: K, ...args: WorkerEvents[K]): void {
    if (this.emitter.listenerCount(event) === 0) return;

    const logFailure = (error: unknown): void => {
      const what = `a listener for "${event}" failed`;
      this.#warn(`${what}: ${traceOf(error)}`, `${what}: ${classOf(error)}`);
    };
    for (const listener of this.emitter.rawListeners(event)) {
      Promise.try(() => listener.apply(this.emitter, args)).catch(logFailure);
    }
  }

  /** Warns about a listener that would never be called. */
  #checkName(event: string | symbol): void {
    if (typeof event !== "string" || Object.hasOwn(EVENTS, event) || EMITTER_EVENTS.includes(event)) return;
    this.#warn(`a worker never emits "${event}"; its events are ${Object.keys(EVENTS).join(", ")}`);
  }

  #warn(message: string, disclosed?: string): void {
    logDisclosed(this.client.link.logger, this.client.codec, message, disclosed);
  }
}
