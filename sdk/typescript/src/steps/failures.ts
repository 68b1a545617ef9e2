import { MAX_MESSAGE, truncate } from "../values/text.js";
import { causesOf, type Failure, failed, Permanent } from "../worker/outcome.js";
import { encodeError } from "./error-detail.js";
import type { Journal } from "./journal.js";
import { entriesOf, retrySleep } from "./retries.js";
import type { Entry, Write } from "./store.js";

/** A failure that has not been written. */
interface Open {
  readonly write: Write;
  /** The handler aborted the step, so it has reacted to the failures before. */
  readonly isCancelled: boolean;
}

/** Returns the fields that record a step's error. `calls` counts the step's failed calls. */
export function failureFields(failure: Failure, seconds: number, calls?: number): Write & { error: string } {
  const error = truncate(failure.message, MAX_MESSAGE) || "failed";
  return { kind: "step", error, seconds, error_detail: encodeError(failure.error, calls) };
}

/**
 * Tracks the failed steps of an attempt. A failure is written before the next operation starts, because that operation may depend on it. If
 * the operation evidently follows the failure, the failure stands. Otherwise it is provisional. See docs/adr/0024.
 */
export class StepFailures {
  /** The step whose failure the handler is being given. Only code that follows the failure runs meanwhile. */
  current: string | undefined;
  /** How many errors the handler has been given. */
  count = 0;
  /** The errors that each step has thrown to the handler, by name. */
  readonly #thrown = new Map<string, unknown[]>();
  readonly #open = new Map<string, Open>();
  #recording: Promise<unknown> | undefined;
  /** An operation has started since the first open failure. */
  #hasContinued = false;

  constructor(
    private readonly journal: Journal,
    private readonly taskId: string,
  ) {}

  /** Whether `record` has anything to do or to wait for. */
  get isPending(): boolean {
    return this.#open.size > 0 || this.#recording !== undefined || this.current !== undefined;
  }

  get hasOpen(): boolean {
    return this.#open.size > 0;
  }

  /** Returns how many calls of a step have failed in this attempt. */
  calls(name: string): number {
    return this.#thrown.get(name)?.length ?? 0;
  }

  /** Notes that the handler is given a step's error. `write` records the failure, unless it has an entry. */
  add(name: string, error: unknown, write?: Write, isCancelled = false): void {
    this.count++;
    if (this.#thrown.get(name)?.push(error) === undefined) this.#thrown.set(name, [error]);
    if (write && !isCancelled && this.#open.size === 0) this.#hasContinued = false;
    if (write) this.#open.set(name, { write, isCancelled });
  }

  /** Forgets the errors of the steps whose names a checkpoint has freed. */
  forget(prefix: string): void {
    for (const name of this.#thrown.keys()) if (name.startsWith(prefix)) this.#thrown.delete(name);
  }

  /** Records the failures so far, except that of a step which is being called again. Call it synchronously when an operation starts. */
  record(retried?: string): Promise<void> {
    if (retried !== undefined) this.#open.delete(retried);
    this.#hasContinued = true;
    const followed = this.current === undefined || this.current === retried ? [] : [this.current];
    return this.#flush([...this.#open], followed);
  }

  /** Records the failures before the end of a running step, so that a replay can give them to the handler in the same order. */
  async recordEarlier(): Promise<void> {
    if (!this.journal.hasRules) return; // they would stand
    await this.#flush(
      [...this.#open].filter(([, o]) => !o.isCancelled),
      [],
    );
  }

  /**
   * Ends a failed attempt. The retry runs the steps whose failures are open, unless they were aborted and the handler went on. If the
   * journal has a provisional failure, they may be its compensations, and the retry's experiment needs their entries.
   */
  async recordLast(error: unknown): Promise<void> {
    const { journal } = this;
    await this.#flush(
      [...this.#open].filter(([, o]) => o.isCancelled && this.#hasContinued),
      [],
    );
    if (this.#open.size === 0 || journal.store.stopped || failed(error).kind !== "failed") return;
    if (![...journal.entries()].some((e) => e.kind === "step" && e.provisional)) return;
    for (const [name, { write }] of this.#open) if (!journal.get("step", name)) await this.#write(name, write, false);
  }

  /** Returns the error that ends the attempt. It is permanent if every retry would replay it. */
  conclude(error: unknown): unknown {
    const outcome = failed(error);
    if (this.#thrown.size === 0 || this.#open.size > 0 || outcome.kind !== "failed" || outcome.permanent) return error;
    const causes = causesOf(error);
    const entries = [...this.journal.entries()].sort((a, b) => a.number - b.number);
    const failure = entries.find((e) => stands(e) && this.#thrown.get(e.name)?.some((thrown) => causes.has(thrown)));
    if (!failure || entries.some((e) => e.provisional)) return error;
    // Earlier entries may belong to other branches.
    const later = entries.filter((e) => e.number > failure.number && e.state !== "failed").at(-1);
    const step = `step ${JSON.stringify(failure.name)}`;
    const work = later ? `${later.kind} ${JSON.stringify(later.name)}` : "other work";
    const flag = this.journal.hasRules ? "--only-step" : "--from-step";
    const repair = `rowlock task retry ${this.taskId} ${flag} ${shellWord(failure.name)}`;
    const advice = `enqueue a new task to start over, or, only if that work undid no earlier step, use: ${repair}`;
    const message = `${step} is not retried, because ${work} followed its failure and stays in effect (${advice})`;
    return Object.assign(new Permanent(error), { message: `${message}: ${outcome.message}` });
  }

  /** Writes open failures, and makes those of the followed steps stand. After an error, later calls reject too. */
  async #flush(batch: [string, Open][], followed: string[]): Promise<void> {
    const previous = this.#recording;
    if (batch.length === 0 && followed.length === 0) return void (await previous);
    for (const [name] of batch) this.#open.delete(name);
    const isAborted = batch.some(([, o]) => o.isCancelled);
    const standing = new Set(isAborted ? this.#thrown.keys() : followed);
    const run = async (): Promise<void> => {
      const { journal } = this;
      await previous;
      await Promise.all(batch.map(([name, o]) => this.#write(name, o.write, standing.has(name))));
      const provisional = [...standing].flatMap((name) => journal.get("step", name) ?? []).filter((e) => e.provisional);
      for (const entry of provisional) journal.dependOn(entry);
      if (provisional.length > 0) await journal.confirm();
    };
    const recording = run();
    this.#recording = recording;
    await recording;
    if (this.#recording === recording) this.#recording = undefined;
  }

  #write(name: string, write: Write, isFollowed: boolean): Promise<Entry> {
    // Work may already depend on the failure that this one replaces.
    const replaced = retrySleep(this.journal, name) ? undefined : this.journal.get("step", name);
    const reopen = isFollowed || stands(replaced) ? "never" : "by_retry";
    return this.journal.write({ ...write, name, reopen }, entriesOf(this.journal, name));
  }
}

function stands(entry: Entry | undefined): boolean {
  return entry?.kind === "step" && entry.state === "failed" && !entry.provisional;
}

function shellWord(text: string): string {
  return /^[\w./:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
