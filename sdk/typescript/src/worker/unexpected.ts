// Reports of the errors that handlers and steps do not throw deliberately.
import { type Channel, channel } from "node:diagnostics_channel";
import type { RunningTask } from "./running.js";

export interface UnexpectedError {
  task: RunningTask;
  error: unknown;
  /** The addresses of the worker's servers. */
  urls: readonly string[];
}

/** Carries an `UnexpectedError` from any worker of the process to `useServer`. */
export const unexpectedErrors: Channel = channel("rowlock.unexpected");

const MAX_TASKS = 10_000;

/** The latest tasks that have had an unexpected error. */
export class FailedTasks {
  readonly #ids = new Set<string>();

  /** Adds a task, and reports whether it is new. */
  add(id: string): boolean {
    if (this.#ids.has(id)) return false;
    if (this.#ids.add(id).size > MAX_TASKS) this.#ids.delete(this.#ids.values().next().value as string);
    return true;
  }
}
