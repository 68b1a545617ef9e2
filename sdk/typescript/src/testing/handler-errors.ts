import { traceOf } from "../worker/causes.js";
import type { RunningTask } from "../worker/running.js";

const MAX_SHOWN = 10;

/** Collects the first unexpected error of each task in a test. */
export class HandlerErrors {
  readonly #byTask = new Map<string, unknown>();

  add({ id, kind }: RunningTask, error: unknown): void {
    const task = `task ${id} (${kind})`;
    if (!this.#byTask.has(task)) this.#byTask.set(task, error);
  }

  /** Throws the errors if `throwErrors` is true, ignores them if it is false, and otherwise prints them. */
  report(throwErrors: boolean | undefined): void {
    const { size } = this.#byTask;
    if (size === 0 || throwErrors === false) return;
    const lines = [...this.#byTask]
      .slice(0, MAX_SHOWN)
      .map(([task, e]) => `${task} failed unexpectedly: ${traceOf(e)}`);
    if (size > MAX_SHOWN) lines.push(`and ${size - MAX_SHOWN} more`);
    const text = lines.join("\n");
    if (throwErrors) throw new AggregateError(this.#byTask.values(), text);
    // Not the console, because many projects fail a test that writes to it.
    process.stderr.write(
      `rowlock: ${text}\nSet throwErrors to true to fail the test, or to false to hide this message.\n`,
    );
  }
}
