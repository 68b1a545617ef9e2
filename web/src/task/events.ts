// Reconstructs a task's history as a list of events, which timeline.tsx renders.
//
// The server keeps no such list, so it is pieced together from four sources: the task (its errors, its interruptions and its latest
// lease), the output of its leases, the audit records that name it, and its journal. What the waterfall of steps shows is left out.
//
// Times are timestamps of the API. `unix` converts them to seconds, and a missing one to 0, which is before every other time.

import { namedTasks } from "../audit-target";
import { finished } from "../filter";
import { count, duration, plural, word } from "../format";
import { isSuspended, isWait, suspension } from "../journal/entries";
import type { AuditRecord, JournalEntry, Task, TaskError } from "../schema";
import { unix, upcoming } from "../time";
import type { Run } from "../viewer/log";
import { errorText, whyDead } from "./give-up";

export interface TaskEvent {
  at?: string;
  /** The task state whose color the event has. */
  tone?: string;
  /** Whether this is what the task is doing now. */
  current?: boolean;
  title: string;
  /** A short remark next to the title. */
  remark?: string;
  /** One line of detail, and the full text that it unfolds to. */
  summary?: string;
  text?: string;
  /** Whether the event enqueued a new task that repeats this one. */
  repeats?: boolean;
}

export interface Sources {
  task: Task;
  /** The leases that wrote output. */
  runs?: OutputRun[];
  /** The audit records that name the task, if the user may read them. */
  changes?: AuditRecord[];
  entries?: JournalEntry[];
}

/** What the timeline uses of a lease that wrote output. */
type OutputRun = Pick<Run, "token" | "attempt" | "firstAt" | "lastAt">;

/** The title of an event whose time only orders it. */
export const retried = "Retried manually";

/** Returns the events of a task, oldest first. `now` is in seconds since 1970. */
export function taskEvents({ task, runs = [], changes = [], entries = [] }: Sources, now: number): TaskEvent[] {
  const effective = requests(changes.filter((record) => !record.error && record.changed > 0));
  const audited = effective.filter((record) => !isRepeat(task, record));
  const repeats = effective.filter((record) => isRepeat(task, record));
  // When the task may have suspended. The journal has only the latest backoff of a step, but each one began with an error.
  const waits = [
    ...entries.filter(isWait).map((wait) => unix(wait.started_at)),
    ...(task.step_errors ?? []).map((error) => unix(error.at)),
  ];

  const latest = present(task, now);
  // The sort is stable, so events with the same time stay in this order. A task can be changed after its end, or be repeated.
  const past = [
    ...failures(task, audited),
    ...interruptions(task),
    ...otherRuns(task, runs, waits.length > 0),
    ...audited.map(change),
    ...lastStart(task, audited, waits),
    ...removedStepFailures(task, entries),
    ...(latest.current ? [] : [latest]),
    ...repeats.map((record) => ({ ...change(record), repeats: true })),
  ];
  past.sort((a, b) => unix(a.at) - unix(b.at));
  return [enqueued(task), ...omitted(task), ...past, ...(latest.current ? [latest] : [])];
}

/** The end of a title that names a worker, or "" if the worker is unknown. */
const on = (worker: string) => worker && ` on ${worker}`;

/** The duration between two timestamps, as text. */
const between = (from: string | undefined, to: string | undefined) => duration(unix(to) - unix(from));

const retryActions = ["retry tasks", "correct tasks", "retry from step"];

/** Whether a request retried a task that had finished, which enqueues a new task. */
function isRepeat(task: Task, record: AuditRecord): boolean {
  const afterEnd = finished(task.state) && unix(record.at) > unix(task.finished_at);
  return afterEnd && retryActions.includes(record.action);
}

/** The failed attempts of steps that are no longer in the journal. Consecutive attempts of a step with the same error are one event. */
function removedStepFailures({ step_errors = [] }: Task, entries: JournalEntry[]): TaskEvent[] {
  const events: TaskEvent[] = [];
  for (const [i, error] of step_errors.entries()) {
    const next = step_errors[i + 1];
    const recurs = next !== undefined && next.step === error.step && next.message === error.message;
    if (recurs) continue;
    const inJournal = entries.some((entry) => entry.kind === "step" && entry.name === error.step);
    if (inJournal) continue;

    events.push({
      at: error.at,
      tone: "failed",
      title: `Step “${error.step}” failed${on(error.worker_id)}`,
      remark: plural(error.step_attempt ?? 0, "failed attempt"),
      summary: error.summary ?? error.message,
      text: error.message,
    });
  }
  return events;
}

function enqueued({ enqueued_at: at, schedule, retry_of }: Task): TaskEvent {
  if (schedule) return { at, title: `Enqueued by schedule ${schedule}` };
  if (retry_of) return { at, title: `Enqueued to repeat task ${retry_of}` };
  return { at, title: "Enqueued" };
}

/** The failed attempts whose errors the task no longer has. */
function omitted({ retry_count, errors }: Task): TaskEvent[] {
  const missing = retry_count - errors.length;
  return missing > 0 ? [{ title: `${plural(missing, "earlier failed attempt")} (details are not kept)` }] : [];
}

/** Whether the attempts were reset between an error and a later attempt. */
function wasReset(before: TaskError, attempt: number): boolean {
  const usedAttempt = before.cause !== "worker_lost";
  const expected = usedAttempt ? before.attempt + 1 : before.attempt;
  return attempt < expected;
}

/**
 * The event for a reset of the attempts between an error and `until`, in seconds, unless the audit log has a change in that period.
 * Its time is unknown, so it is placed directly after the error.
 */
function reset(before: TaskError, until: number, changes: AuditRecord[]): TaskEvent[] {
  const audited = changes.some((record) => unix(record.at) >= unix(before.at) && unix(record.at) <= until);
  return audited ? [] : [{ at: before.at, title: retried, remark: "attempts start again at 1" }];
}

/** Consecutive attempts that failed with the same error. */
interface Streak {
  first: TaskError;
  last: TaskError;
  workers: Set<string>;
}

/** The failed attempts, with one event for each streak, and the resets between them. */
function failures({ errors }: Task, changes: AuditRecord[]): TaskEvent[] {
  const events: TaskEvent[] = [];
  let previous: TaskError | undefined;
  for (const streak of streaks(errors)) {
    if (previous && wasReset(previous, streak.first.attempt)) {
      events.push(...reset(previous, unix(streak.first.at), changes));
    }
    events.push(failure(streak));
    previous = streak.last;
  }
  return events;
}

function streaks(errors: TaskError[]): Streak[] {
  const found: Streak[] = [];
  for (const error of errors) {
    const streak = found.at(-1);
    if (streak && continues(streak, error)) {
      streak.last = error;
      streak.workers.add(error.worker_id);
    } else {
      found.push({ first: error, last: error, workers: new Set([error.worker_id]) });
    }
  }
  return found;
}

/** Whether an error belongs to a streak. One that follows a reset does not, because its attempt is not a later one. */
function continues({ last }: Streak, error: TaskError): boolean {
  return error.attempt > last.attempt && error.message === last.message && error.cause === last.cause;
}

const causes: Record<string, string> = {
  permanent: "failed permanently",
  timeout: "timed out",
  worker_lost: "lost its worker",
};

function failure({ first, last, workers }: Streak): TaskEvent {
  const single = first === last;
  const attempts = single ? `Attempt ${last.attempt}` : `Attempts ${first.attempt}–${last.attempt}`;
  const cause = causes[last.cause] ?? "failed";
  const workerNames = [...workers].join(", ");
  return {
    at: last.at,
    tone: "dead_letter",
    title: `${attempts} ${cause}${on(workerNames)}`,
    remark: single ? undefined : `same error, over ${between(first.at, last.at)}`,
    summary: last.summary ?? last.message,
    text: errorText(last),
  };
}

function interruptions(task: Task): TaskEvent[] {
  return task.interruptions.map(({ attempt, worker_id, started_at, ended_at }) => ({
    at: started_at,
    tone: "running",
    title: `Attempt ${attempt} ran${on(worker_id)}`,
    remark: `interrupted after ${between(started_at, ended_at)}, and returned to the queue`,
  }));
}

/** The tolerance in seconds for comparing the times of output, which has the worker's clock, with those of the task. */
const maxClockSkew = 2;

/** A lease that ended in a snooze or a suspension, or whose interruption is not kept, leaves a trace only in the output. */
function otherRuns(task: Task, runs: OutputRun[], suspends: boolean): TaskEvent[] {
  const unexplained = runs.filter((run, i) => !hasOtherEvent(task, run, runs[i + 1]));
  return unexplained.map((run) => {
    const event = { at: run.firstAt, tone: "running" };
    if (suspends) return { ...event, title: "Ran and wrote output" };

    const seconds = unix(run.lastAt) - unix(run.firstAt);
    const wrote = seconds > 0 ? `wrote output for ${duration(seconds)}` : "wrote output";
    return { ...event, title: `Attempt ${run.attempt} ran`, remark: `${wrote}, then returned to the queue` };
  });
}

/** Whether a run is already shown as an interruption, the latest lease or a failure. `next` is the run that follows it. */
function hasOtherEvent(task: Task, run: OutputRun, next: OutputRun | undefined): boolean {
  const firstAt = unix(run.firstAt);
  const wasInterrupted = task.interruptions.some(
    ({ started_at, ended_at }) => firstAt >= unix(started_at) - maxClockSkew && firstAt <= unix(ended_at) + maxClockSkew,
  );
  const isLatestLease = !next && unix(run.lastAt) >= unix(task.started_at) - maxClockSkew;

  const from = firstAt - maxClockSkew;
  const until = unix(next?.firstAt ?? task.started_at) + maxClockSkew;
  const failed = task.errors.some((error) => error.attempt === run.attempt && unix(error.at) >= from && unix(error.at) <= until);

  const oldestError = task.errors[0];
  const errorIsOmitted = oldestError !== undefined && from < unix(oldestError.at) && run.attempt < oldestError.attempt;

  return wasInterrupted || isLatestLease || failed || errorIsOmitted;
}

/** The titles of the actions in the audit log. */
const actions: Record<string, string> = {
  "retry tasks": "Retried",
  "correct tasks": "Edited and retried",
  "edit tasks": "Edited",
  "move tasks": "Moved",
  "reschedule task": "Rescheduled",
  "retry from step": "Retried from a step",
  "complete step": "A step's result was supplied",
  "reset tasks": "Requeued",
  "cancel tasks": "Cancellation requested",
};

/** Records that are this many seconds apart, or more, belong to different requests. */
const maxRequestSeconds = 10;

/** Combines the records of a large request, each of which names all of its tasks but counts only some. */
function requests(records: AuditRecord[]): AuditRecord[] {
  const combined: AuditRecord[] = [];
  for (const record of records.toSorted((a, b) => unix(a.at) - unix(b.at))) {
    const request = combined.at(-1);
    if (request && isPartOf(request, record)) {
      request.changed += record.changed;
    } else {
      combined.push({ ...record });
    }
  }
  return combined;
}

/** Whether a record is another part of a request. A request cannot change more tasks than it names. */
function isPartOf(request: AuditRecord, record: AuditRecord): boolean {
  const alike = request.target === record.target && request.action === record.action && request.who === record.who;
  const soonAfter = unix(record.at) - unix(request.at) < maxRequestSeconds;
  return alike && soonAfter && request.changed + record.changed <= namedTasks(record.target);
}

function change(record: AuditRecord): TaskEvent {
  const action = actions[record.action] ?? record.action;
  const author = record.who && ` by ${record.who}`;
  const remarks = [record.reason, requestSize(record)].filter(Boolean);
  return { at: record.at, title: action + author, remark: remarks.join(" · ") || undefined };
}

/** Describes a request for several tasks. A record does not say which of them were refused, so this shows whether any were. */
function requestSize({ target, changed }: AuditRecord): string | undefined {
  const named = namedTasks(target);
  if (named <= 1) return undefined;
  if (changed < named) return `the request changed ${count(changed)} of its ${count(named)} tasks`;
  return `one of ${count(named)} tasks`;
}

/** Whether the last lease has not ended in an error. */
const startedAfterErrors = (task: Task) => unix(task.started_at) > unix(task.errors.at(-1)?.at);

/** Whether the last lease is among the interruptions, and so has an event already. */
function lastWasInterrupted(task: Task): boolean {
  return task.state !== "running" && task.interruptions.some(({ started_at }) => started_at === task.started_at);
}

/** The events since the last error: a reset of the attempts, and the start of the last lease. */
function lastStart(task: Task, changes: AuditRecord[], waits: number[]): TaskEvent[] {
  const lastError = task.errors.at(-1);
  if (!startedAfterErrors(task)) {
    // No lease has started since, so a reset may have happened at any time after the error.
    const isReset = lastError && task.state !== "dead_letter" && wasReset(lastError, task.attempt + 1);
    return isReset ? reset(lastError, Number.POSITIVE_INFINITY, changes) : [];
  }

  const attempt = attemptOfLastLease(task, waits);
  const events: TaskEvent[] = [];
  if (lastError && attempt !== undefined && wasReset(lastError, attempt)) {
    events.push(...reset(lastError, unix(task.started_at), changes));
  }
  if (!lastWasInterrupted(task)) {
    events.push(started(task, startTitle(task, attempt, waits)));
  }
  return events;
}

/**
 * Whether the last lease counts as an attempt, or undefined if that is uncertain. One that ended in a requeue, a snooze or a suspension
 * does not. A task that has ended since does not say so, so this compares the attempts.
 */
function lastLeaseCounted({ state, attempt, errors }: Task): boolean | undefined {
  if (state === "running" || state === "completed") return true;
  if (state !== "cancelled" && state !== "dead_letter") return false;
  const lastError = errors.at(-1);
  const used = lastError ? lastError.attempt - Number(lastError.cause === "worker_lost") : 0;
  if (attempt === 1 && used === 1) return undefined; // a manual retry starts again at 1
  return attempt > 0 && attempt !== used;
}

/** The attempt to which the last lease belonged, or undefined if that is uncertain. */
function attemptOfLastLease(task: Task, waits: number[]): number | undefined {
  // A cancelled task does not say whether it was suspended.
  if (task.state === "cancelled" && waits.length > 0) return undefined;
  const counted = lastLeaseCounted(task);
  if (counted === undefined) return undefined;
  return counted ? task.attempt : task.attempt + 1;
}

function startTitle(task: Task, attempt: number | undefined, waits: number[]): string {
  const failedAt = unix(task.errors.at(-1)?.at);
  const startedAt = unix(task.started_at);
  const resumed = waits.some((at) => at > failedAt && at < startedAt);
  if (resumed) return "Resumed";
  return attempt === undefined ? "Started" : `Attempt ${attempt} started`;
}

function started(task: Task, title: string): TaskEvent {
  // The task may have run before, so this is not necessarily time spent waiting.
  const sinceEnqueue = Math.max(0, unix(task.started_at) - unix(task.enqueued_at));
  const progress = task.state === "running" ? task.progress : undefined;
  return {
    at: task.started_at,
    tone: "running",
    title: title + on(task.worker_id),
    remark: `${duration(sinceEnqueue)} after enqueueing`,
    summary: progress?.at ? `${progress.percent}% ${progress.message}` : undefined,
  };
}

/** How long the last lease of a finished task ran, unless it ended before the task did. */
function runTime(task: Task): string | undefined {
  if (!task.finished_at || !startedAfterErrors(task) || lastWasInterrupted(task) || !lastLeaseCounted(task)) return undefined;
  const took = between(task.started_at, task.finished_at);
  return task.journal?.total ? `the last run took ${took}` : `ran for ${took}`;
}

/** What the task is doing now, or how it ended. */
function present(task: Task, now: number): TaskEvent {
  const current = { tone: task.state, current: true };
  if (task.step_retry_at) {
    return { ...current, title: suspension(task), remark: `next attempt ${upcoming(task.step_retry_at, now)}` };
  }
  if (isSuspended(task)) {
    const wakesAt = task.reason === "sleeping" ? task.run_at : undefined;
    return { ...current, title: word(task.reason), remark: wakesAt ? `resumes ${upcoming(wakesAt, now)}` : undefined };
  }

  const end = { at: task.finished_at, tone: task.state, remark: runTime(task) };
  switch (task.state) {
    case "completed":
      return { ...end, title: "Completed" };
    case "cancelled": {
      const hasCause = task.reason && task.reason !== "cancelled";
      return { ...end, title: hasCause ? `Cancelled: ${word(task.reason).toLowerCase()}` : "Cancelled" };
    }
    case "dead_letter":
      return { ...end, title: `Dead-lettered: ${whyDead(task).toLowerCase()}` };
    case "running": {
      const seconds = Math.max(0, Math.floor(now - unix(task.started_at)));
      return { ...current, title: `Running for ${duration(seconds)}` };
    }
    case "scheduled":
      return { ...current, at: task.run_at, title: task.attempt ? "Next attempt" : "Scheduled to run" };
    case "blocked":
      return { ...current, title: "Waiting for other tasks" };
    default:
      return { ...current, title: "Waiting for a worker" };
  }
}
