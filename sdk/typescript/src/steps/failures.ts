import { MAX_MESSAGE, truncate } from "../values/text.js";
import { chainOf, failed, type StopCause } from "../worker/outcome.js";
import { StepFailed } from "./errors.js";
import type { Journal } from "./journal.js";
import type { Entry } from "./store.js";

/** How many members of nested AggregateErrors are examined. */
const MAX_ERRORS = 100_000;

/** Tracks the failed steps of an attempt. A failure is recorded once the handler has handled it, and removed if it escapes. */
export class StepFailures {
  /** The errors that each step has thrown to the handler, by name. */
  readonly #thrown = new Map<string, unknown[]>();
  readonly #unrecorded = new Map<string, { error: string; seconds: number }>();
  #recording: Promise<void> | undefined;

  constructor(private readonly journal: Journal) {}

  /** Whether `record` has anything to do or to wait for. */
  get isPending(): boolean {
    return this.#unrecorded.size > 0 || this.#recording !== undefined;
  }

  /** Notes the error of a step's function. An interruption or a snooze is not a failure of the step. */
  add(name: string, error: unknown, seconds: number, stopped: StopCause | undefined): void {
    this.#throw(name, error);
    const outcome = failed(error);
    if (stopped || outcome.kind !== "failed") return;
    this.#unrecorded.set(name, { error: truncate(outcome.message, MAX_MESSAGE) || "failed", seconds });
  }

  /** Returns the error to throw for a failed entry, or undefined if the handler has seen it and is trying the step again. */
  replay(entry: Entry): StepFailed | undefined {
    if (this.#thrown.has(entry.name)) return undefined;
    const error = new StepFailed(entry.name, entry.error ?? "");
    this.#throw(entry.name, error);
    return error;
  }

  /** Records the failures so far, except that of a step which is being tried again. */
  async record(retried?: string): Promise<void> {
    if (retried !== undefined) this.#unrecorded.delete(retried);
    while (this.#recording !== undefined) await this.#recording;
    if (this.#unrecorded.size === 0) return;
    const writes = [...this.#unrecorded].map(async ([name, failure]) => {
      const previous = this.journal.get("step", name);
      await this.journal.write({ kind: "step", name, ...failure }, previous && [previous]);
      this.#unrecorded.delete(name);
    });
    this.#recording = Promise.allSettled(writes).then(() => {
      this.#recording = undefined;
    });
    await this.#recording;
    await Promise.all(writes);
  }

  /** Removes the recorded failures that caused an error of the handler, so that the retry runs those steps again. */
  async forget(escaped: unknown): Promise<void> {
    if (this.#thrown.size === 0) return;
    const causes = causesOf(escaped);
    const entries = [...this.#thrown].flatMap(([name, errors]) => {
      const entry = this.journal.get("step", name);
      return entry?.state === "failed" && errors.some((e) => causes.has(e)) ? [entry] : [];
    });
    if (entries.length > 0) await this.journal.write({}, entries);
  }

  #throw(name: string, error: unknown): void {
    if (this.#thrown.get(name)?.push(error) === undefined) this.#thrown.set(name, [error]);
  }
}

/** Returns an error, its causes, and the members of any AggregateError among them. */
function causesOf(error: unknown): Set<unknown> {
  const causes = new Set(chainOf(error));
  try {
    for (const e of causes) {
      const members = (e as AggregateError | undefined)?.errors;
      if (!Array.isArray(members) || causes.size > MAX_ERRORS) continue;
      for (const cause of members.flatMap(chainOf)) causes.add(cause);
    }
  } catch {} // a getter threw
  return causes;
}
