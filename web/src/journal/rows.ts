// A journal as the rows of a waterfall. Every end of a bar is a recorded time, or the present for something that is still going on.

import { finished } from "../filter";
import { duration } from "../format";
import type { JournalEntry, Task, TaskError } from "../schema";
import { failureMarks } from "../task/marks";
import { unix } from "../time";
import { type Axis, timeAxis } from "../ui/time-axis";
import type { Bar } from "../ui/waterfall";
import { backoffName, elapsed, isBackoff, kindOf, willRetry } from "./entries";

export interface Row {
  entry: JournalEntry;
  /** The wait before a failed step's next attempt. */
  backoff?: JournalEntry | undefined;
  /** The step's earlier failed attempts, as far as the task has kept them. */
  failures: TaskError[];
}

/** Returns a row for each entry, in the same order. A backoff joins the row of its step. */
export function journalRows(entries: JournalEntry[], stepErrors: TaskError[] = []): Row[] {
  const backoffs = new Map(entries.filter(isBackoff).map((e) => [e.name, e]));
  const rows = entries.map((entry): Row => {
    if (entry.kind !== "step") return { entry, failures: [] };
    const isEntry = (e: TaskError) => entry.state === "failed" && e.at === entry.finished_at;
    const failures = stepErrors.filter((e) => e.step === entry.name && !isEntry(e));
    return { entry, backoff: backoffs.get(backoffName(entry.name)), failures };
  });
  const joined = new Set(rows.map((row) => row.backoff));
  return rows.filter((row) => !joined.has(row.entry));
}

/** A task keeps only its latest errors, but each has its attempt's number. */
export const failureCount = ({ failures }: Row) => Math.max(failures.length, failures.at(-1)?.step_attempt ?? 0);

/** The time up to which pending entries last. A finished task no longer waits. */
export const presentOf = (task: Task, now: number) => (finished(task.state) ? unix(task.finished_at) : now);

export function rowBars({ entry, backoff, failures }: Row, task: Task, now: number): Bar[] {
  // A worker records the backoff just before the failure that it follows.
  const failedAt = unix(entry.finished_at);
  const waits = (backoff ? entryBars(backoff, task, now) : []).filter((bar) => bar.to >= failedAt);
  return [
    ...waits.map((bar) => ({ ...bar, from: Math.max(bar.from, failedAt) })),
    ...entryBars(entry, task, now),
    ...failureMarks(failures),
  ];
}

/** The task from its enqueue to its end, and its own failed attempts. */
export function taskBars(task: Task, now: number): Bar[] {
  const from = unix(task.enqueued_at);
  const to = Math.max(from, unix(task.finished_at) || now);
  return [{ from, to, tone: "blocked", title: `${duration(to - from)} since the enqueue` }, ...failureMarks(task.errors)];
}

/** The task's bars on a linear axis of their own, with the period that the axis of a page covers. */
export function overview(own: Bar[], page: Axis): { axis: Axis; bars: Bar[] } {
  const first = page.stretches[0];
  const last = page.stretches.at(-1);
  const period = first && last ? [{ from: first.from, to: last.to }] : [];
  const shown = period.map((p) => ({ ...p, work: true, tone: "running", title: "The period that is shown below" }));
  return { axis: { ...timeAxis([...own, ...period]), ticks: [] }, bars: [...own, ...shown] };
}

function entryBars(e: JournalEntry, task: Task, now: number): Bar[] {
  const endedWithTask = isBackoff(e) && task.state === "dead_letter";
  const seconds = elapsed(e, endedWithTask ? unix(task.finished_at) : presentOf(task, now));
  const tone = toneOf(e);
  if (seconds === undefined) {
    const at = unix(e.finished_at ?? e.started_at);
    return at ? [{ from: at, to: at, tone, title: kindOf(e) }] : [];
  }
  const from = unix(e.started_at);
  const to = from + seconds;
  const bar = { from, to, tone, work: e.kind === "step" || e.kind === "child", title: `${kindOf(e)}: ${duration(seconds)}` };
  // A signal's deadline is not drawn: the signal is expected before it.
  const deadline = e.kind === "sleep" && e.state === "pending" && !finished(task.state) ? unix(e.deadline) : 0;
  if (deadline <= to || (isBackoff(e) && !willRetry(task, e))) return [bar];
  return [bar, { from: to, to: deadline, tone, planned: true, title: `${duration(deadline - to)} to go` }];
}

/** A sleep and a wait have the color of a task that is scheduled or pending, unless they ended badly. */
function toneOf(e: JournalEntry): string {
  if (e.state !== "pending" && e.state !== "done") return e.state;
  switch (e.kind) {
    case "sleep":
      return "scheduled";
    case "signal":
    case "message":
    case "race":
      return "pending";
    default:
      return e.state;
  }
}
