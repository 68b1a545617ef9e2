import { AsyncLocalStorage } from "node:async_hooks";
import { format } from "node:util";
import type { Failure, State } from "../info.js";
import type { JournalStore } from "../steps/store.js";
import type { Hints } from "../values/hints.js";
import { droppedError } from "../values/json.js";
import { failOnRead } from "../values/omitted.js";
import { Permanent, type StopCause, Stopped } from "./outcome.js";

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

/** Takes the text of one call of a step's function, and ignores it after `end`. */
export interface StepStream {
  write(text: string): void;
  end(): void;
}

/** What connects a running task to its worker. */
export interface Surroundings {
  readonly signal: AbortSignal;
  /** Rejects data that the codec has not encoded. */
  readonly refusePlain?: boolean | undefined;
  /** The worker's concurrency, if the handler runs in the worker's own process. */
  readonly concurrency?: number | undefined;
  log(level: keyof TaskLog, message: string): void;
  /** Like `log`, but with payload keys, the worker's log gets `disclosed` in place of the trace. */
  logError?(what: string, trace: string, disclosed: string): void;
  /** Writes to the worker's log only, which gets `disclosed` with payload keys. It does not refer to the task. */
  readonly warn?: ((message: string, disclosed: string) => void) | undefined;
  output(text: string | Uint8Array): void;
  progress(percent: number, message: string): void;
  /** Reports an unexpected error of the handler or of a step. */
  unexpected?(error: unknown): void;
  /** Starts the stream of a call of a step's function, if the worker sends streams. */
  stream?(step: string, iteration: number): StepStream | undefined;
  /** Notes that the function of a step is called, or that it has ended or was abandoned. */
  runningStep?(name: string, isRunning: boolean): void;
  /** Opens the task's journal. */
  journal(): JournalStore;
}

/** The fields of a running task that are data. */
export type TaskData = Omit<RunningTask, "isLastAttempt" | "signal" | "log" | "output" | "progress" | "parent">;

const HINTS = Symbol.for("rowlock.hints");

/** Returns the type hints of a task's payload. */
export function hintsOf(task: RunningTask): Hints | undefined {
  return (task as { [HINTS]?: Hints })[HINTS];
}

function omittedError(id: string): Permanent {
  const why = "the task has left the history, or the worker's token lacks the reader role on its queue";
  return new Permanent(`the result of task ${id} did not fit in the lease and could not be fetched: ${why}`);
}

/** Adds the methods to a task's data. They are own properties, so handlers can destructure or spread the task. */
export function connect(data: TaskData, hints: Hints | undefined, surroundings: Surroundings): RunningTask {
  const task = data as { -readonly [K in keyof RunningTask]: RunningTask[K] } & Connected;
  task[HINTS] = hints;
  task[SURROUNDINGS] = surroundings;
  task.log = {
    debug: (...args) => surroundings.log("debug", format(...args)),
    info: (...args) => surroundings.log("info", format(...args)),
    warn: (...args) => surroundings.log("warn", format(...args)),
    error: (...args) => surroundings.log("error", format(...args)),
  };
  task.output = (text) => surroundings.output(text);
  task.progress = (percent, message = "") => {
    const bounded = Math.min(Math.max(percent, 0), 100) || 0; // done / total is NaN for an empty list
    surroundings.progress(Math.round(bounded), String(message));
  };
  for (const parent of task.parents) {
    if (parent.resultOmitted) failOnRead(parent, "result", () => omittedError(parent.taskId));
    if (parent.resultDropped) failOnRead(parent, "result", () => new Permanent(droppedError(`task ${parent.taskId}`)));
  }
  task.parent = (ref) => task.parents.find((p) => p.ref === ref || p.taskId === ref);
  Object.defineProperty(task, "isLastAttempt", IS_LAST_ATTEMPT);
  return Object.defineProperty(task, "signal", LAZY_SIGNAL);
}

// Shared by all copies of this package in a process, because a handler's steps may come from another copy.
const SURROUNDINGS = Symbol.for("rowlock.surroundings");

interface Connected {
  [HINTS]: Hints | undefined;
  [SURROUNDINGS]: Surroundings;
}

// One getter for all tasks keeps their hidden classes the same.
const LAZY_SIGNAL: PropertyDescriptor = {
  enumerable: true,
  configurable: true,
  get(this: Connected): AbortSignal {
    return this[SURROUNDINGS].signal;
  },
};

const IS_LAST_ATTEMPT: PropertyDescriptor = {
  enumerable: true,
  configurable: true,
  get(this: Connected): boolean {
    return this[SURROUNDINGS].journal().isLastAttempt;
  },
  // A middleware may add its own property of this name.
  set(this: Connected, value: unknown): void {
    Object.defineProperty(this, "isLastAttempt", { value, writable: true });
  },
};

/** Returns what connects a task to its worker. */
export function surroundingsOf(task: RunningTask): Surroundings {
  return (task as unknown as Connected)[SURROUNDINGS];
}

/** Logs an error that can quote a payload. */
export function logError(task: RunningTask, what: string, trace: string, disclosed: string): void {
  const surroundings = surroundingsOf(task);
  if (surroundings?.logError) surroundings.logError(what, trace, disclosed);
  else task.log.warn("%s: %s", what, trace);
}

/** Returns why a task's signal was aborted, or undefined. */
export function stoppedBy(signal: AbortSignal): StopCause | undefined {
  return signal.aborted && signal.reason instanceof Stopped ? signal.reason.why : undefined;
}
