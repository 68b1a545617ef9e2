// Connects a running task to whatever runs it: a worker, a sandbox process or a test.
import { format } from "node:util";
import { RowlockError } from "../errors.js";
import type { JournalStore } from "../steps/store.js";
import type { Hints } from "../values/hints.js";
import { droppedError } from "../values/json.js";
import { failOnRead } from "../values/omitted.js";
import { Permanent, type StopCause, Stopped } from "./errors.js";
import type { RunningTask, TaskLog } from "./running.js";

/** Takes the text of one call of a step's function, and ignores it after `end`. */
export interface StepStream {
  write(text: string): void;
  end(): void;
}

/** What connects a running task to its worker. */
export interface Surroundings {
  readonly signal: AbortSignal;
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
    if (typeof percent !== "number")
      throw new RowlockError("invalid", `progress takes a number, not a ${typeof percent}`);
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
