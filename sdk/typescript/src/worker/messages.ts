// Messages between a worker and its heartbeat thread. They are delivered even while the main thread is blocked.
import type { Connection } from "../connection.js";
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

export type ToThread =
  | { hold: HeldLease[] }
  | { drop: string[] }
  | { progress: { task_id: string; token: string; percent: number; message: string } }
  /** Requests an immediate heartbeat, and a `confirmed` message with the same number. */
  | { confirm: number }
  | { output: Chunk }
  | { token: string }
  /** Closes the session, and then sets and notifies the cell. */
  | { close: Int32Array }
  | { end: true };

export type FromThread =
  | { ready: true }
  /** The server revoked these leases. */
  | { revoked: Revocation[] }
  /** The server asks these attempts to stop. */
  | { stopping: string[] }
  /** These attempts have a graceful cancellation to deliver. */
  | { cancelling: string[] }
  | { draining: true }
  /** The server no longer knows the session. */
  | { ended: true }
  /** No heartbeat has succeeded within the TTL. */
  | { expired: true }
  /** The listed leases that are gone; undefined if the heartbeat failed. */
  | { confirmed: number; gone: string[] | undefined };

/** A lease that the worker has lost. */
export interface Revocation {
  token: string;
  reason: string;
  /** Distinguishes it from a later lease with the same token. */
  ticket?: number;
}
