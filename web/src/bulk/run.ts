// Sends the requests of a bulk change, and counts what they changed. Every change that the browser makes to many tasks is a BulkRun.

import { requestID } from "../api";
import { count, plural } from "../format";
import { toFailure } from "../http";
import type { Task, TaskResult } from "../schema";
import { guardTexts } from "../task/retry-guard";

export interface Plan {
  /** The past tense of the change's verb. */
  done: string;
  /** The tasks that the user has confirmed, with one chunk for each request. */
  chunks: Task[][];
  /** Returns the current versions of the tasks that the change still applies to. */
  check(tasks: Task[], signal: AbortSignal): Promise<Task[]>;
  send(tasks: Task[], requestID: string, signal: AbortSignal): Promise<{ results: Partial<TaskResult>[] }>;
}

/** After this many milliseconds, the outcome of a request counts as unknown. */
const requestTimeout = 60_000;

/** Splits items into requests of about 1 MiB at most. */
export function inChunks<T>(items: T[], most = 500, size: (item: T) => number = () => 0): T[][] {
  const chunks: T[][] = [];
  let bytes = 0;
  for (const item of items) {
    const last = chunks.at(-1);
    bytes += size(item);
    if (last && last.length < most && bytes <= 1 << 20) last.push(item);
    else {
      chunks.push([item]);
      bytes = size(item);
    }
  }
  return chunks;
}

/**
 * Invariant: no task is changed twice. A chunk that has been answered is not sent again, and one whose outcome is unknown is sent again
 * only with the same request ID and the same tasks.
 */
export class BulkRun {
  readonly total: number;
  changed = 0;
  /** The tasks of the chunks that have been answered, whether they were changed, refused or skipped. */
  handled = 0;
  private answered = 0;
  private readonly refusals: string[] = [];
  /** The request for the next chunk, if it may have been applied. */
  private inDoubt?: { id: string; tasks: Task[] };

  constructor(private readonly plan: Plan) {
    this.total = plan.chunks.flat().length;
  }

  /** Whether any task has been changed, or may have been. */
  get hasEffect(): boolean {
    return this.changed > 0 || this.inDoubt !== undefined;
  }

  get finished(): boolean {
    return this.handled === this.total;
  }

  /** Sends the remaining chunks until the signal is aborted, which does not interrupt a request. If it throws, it can be called again. */
  async proceed(stop: AbortSignal, progressed: () => void) {
    for (const chunk of this.plan.chunks.slice(this.answered)) {
      if (stop.aborted) return;
      const tasks = this.inDoubt?.tasks ?? (await this.plan.check(chunk, AbortSignal.any([stop, AbortSignal.timeout(requestTimeout)])));
      if (tasks.length > 0) await this.send(tasks, this.inDoubt?.id ?? requestID());
      this.answered++;
      this.handled += chunk.length;
      progressed();
    }
  }

  private async send(tasks: Task[], id: string) {
    const { results } = await this.plan.send(tasks, id, AbortSignal.timeout(requestTimeout)).catch((e) => {
      if (toFailure(e).transient) this.inDoubt = { id, tasks };
      throw e;
    });
    this.inDoubt = undefined;
    for (const { error } of results) {
      if (error?.code) this.refusals.push(guardTexts[error.reason] ?? error.message);
      else this.changed++;
    }
  }

  /** Says what has happened to the tasks so far. */
  summary(): string {
    if (!this.finished) {
      const doubt = this.inDoubt ? ` ${count(this.inDoubt.tasks.length)} of the rest may have been changed.` : "";
      return `${this.plan.done} ${count(this.changed)} of ${plural(this.total, "task")}.${doubt}`;
    }
    const [refusal = ""] = this.refusals;
    const skipped = this.total - this.changed - this.refusals.length;
    const since = `${plural(skipped, "task was", "tasks were")} skipped because ${skipped === 1 ? "it has" : "they have"} changed in the meantime.`;
    const skips = skipped > 0 ? ` ${since}` : "";
    if (this.changed === 0) return `No task was changed${refusal && `: ${refusal}`}.${skips}`;
    const changed = `${this.plan.done} ${plural(this.changed, "task")}`;
    const refusals = refusal && ` ${plural(this.refusals.length, "task was", "tasks were")} not changed: ${refusal}.`;
    return this.changed < this.total ? `${changed}.${refusals}${skips}` : changed;
  }
}
