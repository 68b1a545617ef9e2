// Messages between a worker and a sandbox process. They are sent by structured clone.
import type { Hints } from "../values/hints.js";
import type { StopCause } from "./errors.js";
import type { TaskLog } from "./running.js";
import type { JournalData, JournalRequest, JournalResponse } from "./sandbox-journal.js";
import type { HandlerLocation } from "./sandbox-module.js";
import type { ErrorChain, SandboxOutcome } from "./sandbox-outcome.js";
import type { TaskData } from "./surroundings.js";

/** What a sandbox needs to know of its worker. */
export interface WorkerSettings {
  captureConsole: boolean;
  /** Only the worker can tell whether a result is too large. */
  codecMayShrink: boolean;
}

/** A task for a sandbox. */
export interface Assignment {
  task: TaskData;
  hints: Hints | undefined;
  journal: JournalData;
}

export type ToSandbox =
  /** The first message after the program. */
  | { type: "load"; location: HandlerLocation; settings: WorkerSettings }
  | { type: "run"; assignment: Assignment }
  // These concern the running task.
  | { type: "journal"; response: JournalResponse }
  | { type: "cancelling" }
  | { type: "stop"; why: StopCause };

export type FromSandbox =
  | { type: "loaded" }
  /** The process is about to exit because of this error. */
  | { type: "fatal"; error: ErrorChain }
  /** `memory` is the resident set size in bytes. */
  | { type: "outcome"; outcome: SandboxOutcome; memory: number }
  | Report;

/** What the running task sends before its outcome. Most stand for a method of `Surroundings`. */
export type Report =
  | { type: "log"; level: keyof TaskLog; message: string }
  | { type: "logError"; what: string; trace: string; disclosed: string }
  | { type: "output"; text: string | Uint8Array }
  | { type: "progress"; percent: number; message: string }
  | { type: "unexpected"; error: ErrorChain }
  | { type: "runningStep"; name: string; isRunning: boolean }
  | { type: "journal"; request: JournalRequest }
  /** The handler has taken its task's signal, so it can react to a stop. */
  | { type: "listens" }
  // `stream` numbers the streams of a task.
  | { type: "openStream"; stream: number; step: string; iteration: number }
  | { type: "writeStream"; stream: number; text: string }
  | { type: "endStream"; stream: number };
