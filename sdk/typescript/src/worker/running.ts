// The task as its handler sees it. surroundings.ts connects its methods to a worker.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Failure, State } from "../info.js";

/** A dependency of the running task, as it was when that task was leased. */
export interface Parent {
  taskId: string;
  /** Its name in the workflow. */
  ref?: string;
  /** Absent if it was deleted. */
  state?: State;
  result?: unknown;
  /** Its result could not be encoded, so reading `result` throws a `Permanent` error. */
  resultDropped?: boolean;
  /** Its result did not fit in the lease and could not be fetched from the history, so reading `result` throws a `Permanent` error. */
  resultOmitted: boolean;
}

/** A task's log. The methods format their arguments as `console` does. */
export interface TaskLog {
  debug(message: unknown, ...more: unknown[]): void;
  info(message: unknown, ...more: unknown[]): void;
  warn(message: unknown, ...more: unknown[]): void;
  error(message: unknown, ...more: unknown[]): void;
}

/** The task that a handler is running. */
export interface RunningTask {
  readonly id: string;
  readonly queue: string;
  readonly kind: string;
  /** The payload before it is parsed. */
  readonly bytes: Uint8Array;
  /**
   * The fencing token, a 64-bit integer that increases with each lease of the task. A store that remembers the largest token, as a
   * `BigInt`, and rejects smaller ones is safe from a handler that has lost its lease.
   */
  readonly token: string;
  /** Starts at 1. Snoozed, suspended and released attempts are not counted. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /**
   * Whether the task has no attempt left after this one. A durable step that succeeds restarts the count, so read it after the
   * failure. A `Permanent` error or an uncaught `StepFailed` is final in any attempt; the event `failed` covers those too.
   *
   * The SDK always sets it; a task object that a test builds may omit it.
   */
  readonly isLastAttempt?: boolean;
  readonly priority: number;
  /** The timeout of this attempt in milliseconds; 0 is none. */
  readonly timeout: number;
  readonly enqueuedAt: Date;
  readonly labels: Readonly<Record<string, string>>;
  readonly traceContext?: string;
  readonly fairKey?: string;
  readonly workerDeaths: number;
  /** The schedule that created it, and the nominal time of the tick. */
  readonly schedule?: string;
  readonly nominalAt?: Date;
  /** Its dependencies, with their results. */
  readonly parents: readonly Parent[];
  /** Its batch. The handler can add tasks with `inBatch`, even after the batch is closed. */
  readonly batchId?: string;
  /** The batch whose callback it is, and which callback. */
  readonly callbackOf?: string;
  readonly callback?: "on_success" | "on_death" | "on_complete";
  /** In a failure handler, the dead letter. */
  readonly failure?: Failure;
  /** Aborted when the handler must stop. Its reason is a `Stopped`. */
  readonly signal: AbortSignal;
  /** Writes lines to the client's logger and to the task's output, which `rowlock task logs` shows. */
  readonly log: TaskLog;
  /** Writes to the task's output only, unformatted. It never blocks or throws; excessive output is dropped. */
  output(text: string | Uint8Array): void;
  /** Reports progress from 0 to 100 percent. Of several reports in quick succession, only the last may arrive. */
  progress(percent: number, message?: string): void;
  /** Returns a dependency by its name in the workflow, or by its ID. */
  parent(ref: string): Parent | undefined;
}

// Shared by all copies of this package in a process: ESM, CommonJS and the sandbox's bundle.
const STORAGE = Symbol.for("rowlock.currentTask");
const shared = globalThis as { [STORAGE]?: AsyncLocalStorage<RunningTask> };
shared[STORAGE] ??= new AsyncLocalStorage();
const current = shared[STORAGE];

/** Returns the task whose handler made this call, directly or indirectly. Useful for loggers. */
export function currentTask(): RunningTask | undefined {
  return current.getStore();
}

/** Runs a function as part of a task. */
export function asCurrent<T>(task: RunningTask, run: () => T): T {
  return current.run(task, run);
}

/** Runs a function outside the current task. */
export function aside<T>(run: () => T): T {
  return current.run(undefined as never, run);
}
