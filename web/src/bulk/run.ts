// Sends the requests of a bulk change, and counts what they changed. Every change that the browser makes to many tasks is a BulkRun.

import { requestID } from "../api";
import { count, plural } from "../format";
import { toFailure } from "../http";
import type { Task, TaskResult } from "../schema";
import { guardTexts } from "../task/retry-guard";

/** A request for some of the tasks. */
export interface Step {
  tasks: Task[];
  /** Receives those of the tasks that have passed the check. */
  send: (tasks: Task[], requestID: string, signal: AbortSignal) => Promise<{ results: Partial<TaskResult>[] }>;
}

/** How many steps are in flight at a time, and how many are checked together. The second is a multiple of the first. */
export interface Pace {
  parallel: number;
  checked: number;
}

/** After this many milliseconds, the outcome of a request counts as unknown. */
const requestTimeout = 60_000;

/**
 * Invariant: no task is changed twice. A step that has been answered is not sent again, and one whose outcome is unknown is sent again
 * only with the same request ID and the same tasks.
 */
export class BulkRun {
  changed = 0;
  private refused = 0;
  /** The tasks of the steps that have been answered, whether they were changed, refused or skipped. */
  handled = 0;
  /** Why the first refused task was refused. */
  private refusal = "";
  private readonly unanswered: Set<Step>;
  /** The requests that may have been applied. */
  private readonly inDoubt = new Map<Step, { id: string; tasks: Task[] }>();

  constructor(
    /** The past tense of the change's verb. */
    private readonly done: string,
    /** The number of tasks that the user has confirmed. The steps omit those that have changed since. */
    readonly total: number,
    steps: Step[],
    /** Returns the tasks that the change still applies to. */
    private readonly check: (tasks: Task[], signal: AbortSignal) => Promise<Task[]>,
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
   * Sends the unanswered steps in order, until the signal is aborted. It throws if a request fails. In either case
   * it first awaits the requests in flight, so that they are counted. It can then be called again.
   */
  async proceed({ parallel, checked }: Pace, stop: AbortSignal, progressed: () => void) {
    const steps = [...this.unanswered];
    let passed = new Set<string>();
    for (let i = 0; i < steps.length && !stop.aborted; i += parallel) {
      if (i % checked === 0) {
        const next = steps.slice(i, i + checked).flatMap((step) => (this.inDoubt.has(step) ? [] : step.tasks));
        passed = new Set((await this.check(next, AbortSignal.any([stop, AbortSignal.timeout(requestTimeout)]))).map((t) => t.id));
      }
      const outcomes = await Promise.allSettled(steps.slice(i, i + parallel).map((step) => this.send(step, passed)));
      progressed();
      const failed = outcomes.find((outcome) => outcome.status === "rejected");
      if (failed) throw failed.reason;
    }
  }

  private async send(step: Step, passed: Set<string>) {
    const { id, tasks } = this.inDoubt.get(step) ?? { id: requestID(), tasks: step.tasks.filter((t) => passed.has(t.id)) };
    const sent = tasks.length > 0 ? step.send(tasks, id, AbortSignal.timeout(requestTimeout)) : Promise.resolve({ results: [] });
    const { results } = await sent.catch((e) => {
      if (toFailure(e).transient) this.inDoubt.set(step, { id, tasks });
      throw e;
    });
    this.inDoubt.delete(step);
    this.unanswered.delete(step);
    this.handled += step.tasks.length;
    for (const { error } of results) {
      if (error?.code) {
        this.refused++;
        this.refusal ||= guardTexts[error.reason] ?? error.message;
      } else this.changed++;
    }
  }

  /** Says what has happened to the tasks so far. */
  summary(): string {
    if (!this.finished) {
      const doubtful = [...this.inDoubt.values()].reduce((sum, { tasks }) => sum + tasks.length, 0);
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
