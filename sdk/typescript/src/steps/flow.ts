import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers";
import { inSpan } from "../trace.js";
import { type Outcome, Permanent, waitForKey } from "../worker/outcome.js";
import type { RunningTask } from "../worker/running.js";
import { StepFailures } from "./failures.js";
import { Journal, MissingKey } from "./journal.js";
import type { Entry, JournalStore, Suspension } from "./store.js";

/** An outcome that overrides whatever the handler returns or throws. */
export type Interruption = Extract<Outcome, { kind: "suspended" | "snoozed" }>;

/** The attempt, as its flow sees it. */
export interface FlowOwner {
  readonly task: RunningTask;
  /** Stops waiting for the handler or middleware, which will never return. */
  abandon(): void;
}

const currentStep = new AsyncLocalStorage<{ flow: Flow | undefined; name: string }>();

/**
 * Schedules the journal operations of one attempt. An operation that has to wait never resolves, so no catch or finally block can
 * interfere. Once all operations have finished or are waiting, the attempt is suspended.
 */
export class Flow {
  readonly journal: Journal;
  readonly failures: StepFailures;
  interruption: Interruption | undefined;
  readonly #waits: Suspension[] = [];
  /** Operations that have neither finished nor started to wait. */
  #active = 0;
  #closed = false;
  #onIdle: (() => void) | undefined;

  constructor(
    readonly owner: FlowOwner,
    store: JournalStore,
  ) {
    this.journal = new Journal(store);
    this.failures = new StepFailures(this.journal);
  }

  /** Runs an operation. `step` is its name if it is a step. */
  async run<T>(operation: () => Promise<T>, step?: string): Promise<T> {
    const outer = currentStep.getStore();
    if (outer?.flow === this) {
      const why = "a recorded step does not run again, so move the call out of its function";
      throw new Permanent(`step ${JSON.stringify(outer.name)} uses the journal: ${why}`);
    }
    if (this.#closed) {
      this.owner.abandon();
      return never();
    }
    if (this.journal.problem) throw this.journal.problem.error;
    this.#active++;
    try {
      if (!this.journal.isLoaded) await this.journal.load();
      if (this.failures.isPending) await this.failures.record(step);
      return await operation();
    } catch (e) {
      if (!(e instanceof MissingKey)) throw e;
      this.owner.task.progress(0, `waiting for another worker: ${e.message}`);
      this.interrupt(waitForKey(this.owner.task.enqueuedAt));
      return never();
    } finally {
      this.#leave();
    }
  }

  /** Calls a step's function, within an operation. */
  async call<T>(name: string, fn: () => T): Promise<Awaited<T>> {
    const step = { flow: this as Flow | undefined, name };
    try {
      // Resolved inside the context, because some thenables only start working when they are awaited.
      return await currentStep.run(step, () => inSpan(`step ${name}`, () => Promise.resolve(fn())));
    } finally {
      step.flow = undefined; // callbacks can inherit the context of a finished step, for example from a connection pool
    }
  }

  /** Waits, within an operation, for the first or all of some pending entries. The attempt ends instead of continuing. */
  wait(pending: Entry[], first: boolean): Promise<never> {
    for (const { kind, name, number } of pending) {
      if (this.journal.get(kind, name)?.number === number) continue;
      throw new Permanent(`${kind} ${JSON.stringify(name)} cannot be awaited, because a checkpoint has forgotten it`);
    }
    this.#waits.push({ entries: [...new Set(pending.map((e) => e.number))], first });
    this.#leave();
    return never();
  }

  /** Ends the attempt with an outcome. Running steps still finish. */
  interrupt(outcome: Interruption): void {
    if (this.#closed) return;
    this.#closed = true;
    this.interruption = outcome;
    this.owner.abandon();
  }

  /**
   * Lets the running steps finish, and then records the failures that the handler caught, or forgets those that escaped. `thrown`
   * holds the handler's error. It rejects only if the task must not be suspended.
   */
  async close(thrown: { error: unknown } | undefined): Promise<void> {
    this.#closed = true;
    if (this.#active > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    if (this.interruption) await this.failures.record();
    // If this fails, the retry replays the failure and removes it then.
    else if (thrown) await this.failures.forget(thrown.error).catch(() => {});
    else if (this.failures.isPending) await this.failures.record().catch(() => {});
  }

  #leave(): void {
    if (--this.#active > 0) return;
    if (this.#closed) this.#onIdle?.();
    else if (this.#waits.length > 0) {
      // Other branches of the handler may be about to start an operation.
      setImmediate(() => {
        if (this.#active === 0) this.interrupt({ kind: "suspended", ...merge(this.#waits) });
      });
    }
  }
}

/** Returns a suspension that ends no later than the first of several. */
function merge(waits: Suspension[]): Suspension {
  if (waits.length === 1) return waits[0] as Suspension;
  // A branch that needs all of its entries cannot continue before any one of them is ready.
  return { entries: [...new Set(waits.flatMap((w) => (w.first ? w.entries : w.entries.slice(-1))))], first: true };
}

/** Each promise is new, so that the abandoned handler can be garbage collected. */
function never(): Promise<never> {
  return new Promise(() => {});
}
