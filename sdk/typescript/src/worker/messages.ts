// Messages between a worker and its heartbeat thread. They are delivered even while the main thread is blocked.
import type { Connection } from "../transport/connection.js";
import type { Chunk } from "./output.js";

/** A lease that heartbeats must list. */
export interface HeldLease {
  taskId: string;
  token: string;
  /** Its entry in the `LeaseBoard`. */
  ticket: number;
  /** When the attempt times out, by the wall clock. */
  deadline: number;
  /** Whether it may be released as unstarted while it waits. */
  canUndo: boolean;
}

export interface ThreadData {
  connection: Connection;
  session: string;
  /** The session's TTL in milliseconds, and when the session was requested, by the wall clock. */
  ttl: number;
  since: number;
  /** The memory of the `LeaseBoard`. */
  board: SharedArrayBuffer;
  /** The memory of the `StepBoard`. */
  steps: SharedArrayBuffer;
  /** How long timed-out handlers may block the event loop before the process is killed, in milliseconds. */
  blockLimit: number;
}

export interface StartData extends ThreadData {
  /** When the main thread's `performance.now` was zero, by the wall clock. In Bun, each thread has its own origin. */
  timeOrigin: number;
}

/** A progress report in the API's form. */
export interface ApiProgress {
  task_id: string;
  token: string;
  percent: number;
  message: string;
}

export type ToThread =
  /** Heartbeats must list these leases until they are dropped. */
  | { type: "hold"; leases: HeldLease[] }
  | { type: "drop"; tokens: string[] }
  | { type: "progress"; progress: ApiProgress }
  /** Requests an immediate heartbeat, and a `confirmed` message with the same number. */
  | { type: "confirm"; number: number }
  | { type: "output"; chunk: Chunk }
  /** The latest result of the token function. */
  | { type: "token"; token: string }
  /** Closes the session, and then sets and notifies the cell. */
  | { type: "close"; done: Int32Array }
  /** Ends the thread once it has sent its output. */
  | { type: "end" };

export type FromThread =
  | { type: "ready" }
  | { type: "revoked"; revocations: Revocation[] }
  /** The server asks these attempts to stop. */
  | { type: "stopping"; tokens: string[] }
  /** These attempts have a graceful cancellation to deliver. */
  | { type: "cancelling"; tokens: string[] }
  | { type: "draining" }
  /** The server no longer knows the session. */
  | { type: "ended" }
  /** No heartbeat has succeeded within the TTL. */
  | { type: "expired" }
  /** `gone` has the tokens of the listed leases that are gone. It is undefined if the heartbeat failed. */
  | { type: "confirmed"; number: number; gone: string[] | undefined };

/** A lease that the worker has lost. */
export interface Revocation {
  token: string;
  reason: string;
  /** Distinguishes it from a later lease with the same token. */
  ticket?: number;
}
