// Sends the requests of a bulk change, and counts what they changed. Every change that the browser makes to many tasks is a BulkRun.

import { requestID } from "../api";
import { count, plural } from "../format";
import { toFailure } from "../http";
import type { TaskResult } from "../schema";
import { isUnmetDependency, unmetDependency } from "../task/retry-guard";

/** A request for some of the tasks. */
export interface Step {
  tasks: number;
  /** Drops the tasks that have changed. It is not called while the outcome of `send` is unknown, so that the request stays the same. */
  check?: (signal: AbortSignal) => Promise<void>;
  send: (requestID: string, signal: AbortSignal) => Promise<{ results: Partial<TaskResult>[] }>;
}

/** After this many milliseconds, the outcome of a request counts as unknown. */
const requestTimeout = 60_000;

/**
 * Invariant: no task is changed twice. A step that has been answered is not sent again, and one whose outcome is unknown is sent again
 * only with the same request ID.
 */
export class BulkRun {
  changed = 0;
  private refused = 0;
  /** The tasks of the steps that have been answered, whether they were changed, refused or skipped. */
  handled = 0;
  /** Why the first refused task was refused. */
  private refusal = "";
  private readonly unanswered: Set<Step>;
  /** The request IDs of the steps that may have been applied. */
  private readonly inDoubt = new Map<Step, string>();

  constructor(
    /** The past tense of the change's verb. */
    private readonly done: string,
    /** The number of tasks that the user has confirmed. The steps omit those that have changed since. */
    readonly total: number,
    steps: Step[],
  ) {
    this.unanswered = new Set(steps);
  }

  /** Whether any task has been changed, or may have been. */
  get hasEffect(): boolean {
    return this.changed > 0 || this.inDoubt.size > 0;
  }

  get finished(): boolean {
    return this.unanswered.size === 0;
  }

  /**
   * Sends the unanswered steps in order, `parallel` at a time, until the signal is aborted. It throws if a request fails. In either case
   * it first awaits the requests in flight, so that they are counted. It can then be called again.
   */
  async proceed(parallel: number, stop: AbortSignal, progressed: () => void) {
    const steps = [...this.unanswered];
    for (let i = 0; i < steps.length && !stop.aborted; i += parallel) {
      const outcomes = await Promise.allSettled(steps.slice(i, i + parallel).map((step) => this.send(step)));
      progressed();
      const failed = outcomes.find((outcome) => outcome.status === "rejected");
      if (failed) throw failed.reason;
    }
  }

  private async send(step: Step) {
    if (!this.inDoubt.has(step)) await step.check?.(AbortSignal.timeout(requestTimeout));
    const id = this.inDoubt.get(step) ?? requestID();
    const { results } = await step.send(id, AbortSignal.timeout(requestTimeout)).catch((e) => {
      if (toFailure(e).transient) this.inDoubt.set(step, id);
      throw e;
    });
    this.inDoubt.delete(step);
    this.unanswered.delete(step);
    this.handled += step.tasks;
    for (const { error } of results) {
      if (error?.code) {
        this.refused++;
        this.refusal ||= isUnmetDependency(error) ? unmetDependency : error.message;
      } else this.changed++;
    }
  }

  /** Says what has happened to the tasks so far. */
  summary(): string {
    if (!this.finished) {
      const doubtful = [...this.inDoubt.keys()].reduce((sum, step) => sum + step.tasks, 0);
      const doubt = doubtful > 0 ? ` Another ${count(doubtful)} may have been changed.` : "";
      return `${this.done} ${count(this.changed)} of ${plural(this.total, "task")}.${doubt}`;
    }
    const skipped = this.total - this.changed - this.refused;
    const since = `${plural(skipped, "task was", "tasks were")} skipped because ${skipped === 1 ? "it has" : "they have"} changed in the meantime.`;
    const skips = skipped > 0 ? ` ${since}` : "";
    if (this.changed === 0) return `No task was changed${this.refusal && `: ${this.refusal}`}.${skips}`;
    const changed = `${this.done} ${plural(this.changed, "task")}`;
    const refusals = this.refused > 0 ? ` ${plural(this.refused, "task was", "tasks were")} not changed: ${this.refusal}.` : "";
    return this.changed < this.total ? `${changed}.${refusals}${skips}` : changed;
  }
}
