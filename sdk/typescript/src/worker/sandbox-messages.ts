// Messages between a worker and a sandbox process. They are sent by structured clone.

import type { Hints } from "../values/hints.js";
import type { StopCause } from "./errors.js";
import type { Missed, Snoozed, Suspension } from "./outcome.js";
import type { TaskLog } from "./running.js";
import type { JournalData, JournalRequest, JournalResponse } from "./sandbox-journal.js";
import type { TaskData } from "./surroundings.js";

/** What a sandbox needs to know of its worker. */
export interface WorkerSettings {
  captureConsole: boolean;
  /** Only the worker can tell whether a result is too large. */
  codecMayShrink: boolean;
}

export type ToSandbox =
  | { load: { module: string; kind: string; needsSchemas: boolean } & WorkerSettings }
  | { run: TaskData; hints: Hints | undefined; journal: JournalData }
  | { response: JournalResponse }
  | { cancelling: true }
  | { stop: StopCause };

/** An error's essentials, outermost first. Structured clone would drop the name of a custom error. */
export type ErrorChain = {
  name: string;
  message: string;
  stack: string;
  type: string;
  disclosed: string | undefined;
}[];

export type SandboxOutcome = Missed &
  (
    | { kind: "completed"; bytes: Uint8Array; raw: boolean }
    | { kind: "failed"; chain: ErrorChain; permanent: boolean; retryAfter: number | undefined }
    | ({ kind: "suspended" } & Suspension)
    | { kind: "released" }
    | Snoozed
  );

export type FromSandbox =
  | { loaded: true }
  /** The process is about to exit because of this error. */
  | { fatal: ErrorChain }
  | { log: keyof TaskLog; message: string }
  | { logError: [what: string, trace: string, disclosed: string] }
  /** The handler has taken its task's signal, so it can react to a stop. */
  | { listens: true }
  /** The error of a step. */
  | { unexpected: ErrorChain }
  | { request: JournalRequest }
  | { output: string | Uint8Array }
  /** The first of a stream's messages. `openStream` numbers the streams of a task. */
  | { openStream: number; step: string; iteration: number }
  | { stream: number; text: string }
  | { endStream: number }
  | { runningStep: string; isRunning: boolean }
  | { percent: number; message: string }
  /** `memory` is the resident set size in bytes. */
  | { outcome: SandboxOutcome; memory: number };
