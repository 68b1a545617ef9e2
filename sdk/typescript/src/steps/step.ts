import { afterHandlerTime, performance } from "../clock.js";
import { decodeRecorded } from "../values/recorded.js";
import { chainOf, type Failure, failed, Permanent } from "../worker/outcome.js";
import { decodeError } from "./error-detail.js";
import { finalFailure, StepFailed, StepTimeout } from "./errors.js";
import { failureFields } from "./failures.js";
import type { Flow } from "./flow.js";
import { isOpen, type Journal, Postponed, recordedValue } from "./journal.js";
import { policyOf, type StepOptions, type StepPolicy } from "./options.js";
import { attemptOf, entriesOf, retrySleep, scheduleRetry } from "./retries.js";
import type { Entry, Write } from "./store.js";

/** A step with its own attempts times out this long before its task at most, in milliseconds, so that its failure can be recorded. */
const MAX_MARGIN = 2_000;
const LONGEST_TIMER = 2 ** 31 - 1;

/** Returns the idempotency key of a step. */
export function keyOf({ journal, owner }: Flow, name: string): string {
  const iteration = journal.iteration(String(name));
  return `${journal.store.terms.key_prefix || owner.task.id}${iteration ? `.${iteration}` : ""}/${name}`;
}

/** Returns the recorded value of a step, or runs its function. */
export function step(flow: Flow, name: string, fn: (key: string) => unknown, options?: StepOptions): Promise<unknown> {
  const { journal } = flow;
  const entry = flow.canReplay && journal.claimIf("step", name, (e) => isOpen(e) && !journal.replay.isEarly(e));
  if (entry) return flow.replayed(recordedValue(entry));
  return flow.run(() => new StepCall(flow, name, fn, options ?? {}).result(), name);
}

/** One call of a step. Its methods run within the step's operation. */
class StepCall {
  readonly #journal: Journal;
  readonly #hasRetries: boolean;
  /** Aborted when the step times out. Created on first use. */
  #timeout: AbortController | undefined;
  #signal: AbortSignal | undefined;
  /** The function did not end before the task's timeout. */
  #isOutOfTime = false;

  constructor(
    private readonly flow: Flow,
    private readonly name: string,
    private readonly fn: (key: string) => unknown,
    private readonly options: StepOptions,
  ) {
    this.#journal = flow.journal;
    this.#hasRetries = options.maxAttempts !== undefined || options.backoff !== undefined;
  }

  result(): Promise<unknown> {
    const entry = this.#journal.claim("step", this.name);
    const sleep = retrySleep(this.#journal, this.name);
    return entry || sleep ? this.#resume(entry, sleep) : this.#run();
  }

  /** Continues a step that has been recorded. */
  async #resume(entry: Entry | undefined, sleep: Entry | undefined): Promise<unknown> {
    if (sleep) this.#journal.replay.reach(sleep);
    if (entry?.interrupted || sleep?.interrupted) this.flow.cancel();
    if (entry?.state === "done") {
      await this.#awaitTurn(entry);
      return entry.value_omitted ? decodeRecorded(await this.#journal.open(entry)) : this.#value(entry);
    }
    if (entry && !sleep) await this.#replayFailure(entry);
    else if (entry && sleep?.state === "pending" && !this.options.signal?.aborted) await this.flow.wait([sleep], false);
    return await this.#run();
  }

  async #value(entry: Entry): Promise<unknown> {
    await this.#journal.open(entry);
    return recordedValue(entry);
  }

  async #awaitTurn(entry: Entry): Promise<void> {
    const { replay } = this.#journal;
    if (replay.isEarly(entry) && !(await this.flow.hold("turn", replay.turn(entry)))) replay.abandonTurns();
  }

  /** Lets the failure that aborted this step reach the handler first, as it did before. */
  async #awaitAbort(entry: Entry): Promise<void> {
    const { signal } = this.options;
    if (!signal || signal.aborted) return;
    const progress = (): void => this.#journal.replay.onProgress?.();
    signal.addEventListener("abort", progress);
    await this.flow.hold("aborted", { failure: entry, next: () => (signal.aborted ? undefined : entry) });
    signal.removeEventListener("abort", progress);
  }

  /** Throws a recorded failure, unless the step is to run again. */
  async #replayFailure(entry: Entry): Promise<void> {
    const { flow, name } = this;
    const journal = this.#journal;
    const detail = decodeError(await journal.openDetail(entry), this.options.errors);
    if (entry.reopened) {
      const { signal } = this.options;
      const goal = journal.replay.experiment(entry);
      const purpose = signal && isAbort(detail?.error) ? "aborted" : "experiment";
      if (goal && (!goal.next() || (await flow.hold(purpose, goal))) && !signal?.aborted)
        return void (await journal.write({}, [entry]));
      journal.dependOn(entry);
      await journal.confirm();
    }
    // A handler that calls a failed step again gets the failures that it got before, and then a new call.
    if (!this.#hasRetries && flow.failures.calls(name) >= (detail?.calls ?? 1)) return;
    if (isAbort(detail?.error)) await this.#awaitAbort(entry);
    await this.#awaitTurn(entry);
    const message = entry.error ?? "";
    let error = detail ? detail.error : new StepFailed(name, message);
    if (this.#hasRetries) error = finalFailure(name, message, detail && { cause: error });
    await this.#throw(error, () => {
      flow.failures.add(name, error);
      journal.replay.remove(entry);
    });
  }

  async #run(): Promise<unknown> {
    const { flow, name } = this;
    const journal = this.#journal;
    const policy = policyOf(journal, name, this.options);
    if (typeof this.fn !== "function") {
      journal.release("step", name);
      throw new Permanent(`step "${name}" needs a function, as in () => work()`);
    }
    if (journal.hasUnconfirmed || journal.replay.barrier()) await flow.admit();
    journal.throwIfStopped();
    if (journal.isCancelRequested && journal.shields === 0) await this.#deliverCancellation();
    if (journal.pause > 0) throw new Postponed("waiting for memory", { kind: "snoozed", delay: journal.pause });
    if (policy.retries && journal.store.deadline - performance.now() < flow.owner.task.timeout / 2) await this.#yield();
    const start = performance.now();
    const failuresBefore = flow.failures.count;
    let result: unknown;
    try {
      this.options.signal?.throwIfAborted();
      result = await this.#call(policy);
    } catch (e) {
      // An abort that follows no other failure is more likely to be the function's own time limit.
      const isCancelled = this.options.signal?.aborted || (flow.failures.count > failuresBefore && isAbort(e));
      return await this.#fail(e, policy, secondsSince(start), isCancelled);
    }
    const value = journal.encode("step", name, result);
    await this.#record({ kind: "step", name, value, seconds: secondsSince(start) });
    return decodeRecorded(value);
  }

  /** Writes the step's value or final failure. */
  #record(write: Write): Promise<unknown> {
    const { failures, isClosed } = this.flow;
    const apply = (): Promise<unknown> => this.#journal.apply(write, entriesOf(this.#journal, this.name));
    return failures.isPending && !isClosed ? failures.recordEarlier().then(apply) : apply();
  }

  async #deliverCancellation(): Promise<void> {
    const entry = await this.#journal.write(
      { kind: "step", name: this.name, interrupt: true },
      entriesOf(this.#journal, this.name),
    );
    if (entry?.interrupted) this.flow.cancel();
  }

  /** Continues in a new attempt, which has a new timeout, if this one has recorded anything. */
  async #yield(): Promise<void> {
    const entry = this.#journal.lastFinished;
    if (entry && this.#journal.has(entry)) await this.flow.wait([entry], false);
  }

  /** Calls the function, and abandons it at its timeout. */
  #call({ timeout, retries }: StepPolicy): Promise<unknown> {
    const { flow, name } = this;
    const margin = Math.min(flow.owner.task.timeout / 10, MAX_MARGIN);
    const left = retries ? this.#journal.store.deadline - margin - performance.now() : Number.POSITIVE_INFINITY;
    const limit = Math.max(Math.min(timeout || left, left), 0);
    const call = flow.call(
      name,
      () => this.#abortSignal(),
      () => this.fn(keyOf(flow, name)),
    );
    if (limit > LONGEST_TIMER) return call;
    return new Promise((resolve, reject) => {
      const cancel = afterHandlerTime(limit, () => {
        const error = new StepTimeout(name, limit);
        this.#isOutOfTime = limit >= left;
        reject(error);
        this.#timeout ??= new AbortController();
        this.#timeout.abort(error);
      });
      void call.then(resolve, reject).finally(cancel);
    });
  }

  #abortSignal(): AbortSignal {
    this.#timeout ??= new AbortController();
    const { signal } = this.options;
    this.#signal ??= AbortSignal.any([this.flow.owner.task.signal, this.#timeout.signal, ...(signal ? [signal] : [])]);
    return this.#signal;
  }

  /** Handles the error of the function. An interruption or a snooze is not a failure of the step. */
  async #fail(error: unknown, { retries }: StepPolicy, seconds: number, isCancelled: boolean): Promise<never> {
    const { flow, name } = this;
    if (this.#journal.store.stopped) this.#journal.abort(error);
    const failure = failed(error);
    if (failure.kind !== "failed") {
      this.#journal.release("step", name);
      throw error;
    }
    if (!retries || isCancelled) {
      const write = failureFields(failure, seconds, flow.failures.calls(name) + 1);
      const thrown = retries ? finalFailure(name, write.error, { cause: error }) : error;
      // A replay can abort a step that has a signal before it starts. Any other must never run again if the handler goes on.
      const isFinal = isCancelled && !this.options.signal;
      return this.#throw(thrown, () => flow.failures.add(name, thrown, write, isFinal));
    }
    if (failure.permanent || attemptOf(this.#journal, name) >= retries.maxAttempts) {
      return this.#failFinally(failure, seconds);
    }
    return flow.wait([await scheduleRetry(this.#journal, name, retries.backoff, failure, seconds)], false);
  }

  async #failFinally(failure: Failure, seconds: number): Promise<never> {
    const { flow, name } = this;
    const fields = failureFields(failure, seconds);
    await this.#record({ ...fields, name, reopen: "by_operator" });
    if (this.#isOutOfTime) await this.#yield();
    const error = finalFailure(name, fields.error, { cause: failure.error });
    return this.#throw(error, () => flow.failures.add(name, error));
  }

  /** Gives the handler an error, after which it may call a plain step again. */
  #throw(error: unknown, note: () => void): Promise<never> {
    return this.flow.fail(this.name, error, () => {
      if (!this.#hasRetries) this.#journal.release("step", this.name);
      note();
    });
  }
}

function isAbort(error: unknown): boolean {
  return chainOf(error).some((e) => (e as Error | undefined)?.name === "AbortError");
}

function secondsSince(start: number): number {
  return Math.round((performance.now() - start) * 1e3) / 1e6;
}
