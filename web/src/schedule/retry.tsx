// The button that retries a schedule's failed runs. Unlike a trigger, a retry keeps the time of the run's tick.

import { RotateCcw } from "lucide";
import { may } from "../access";
import { get } from "../api";
import { num, plural, quote } from "../format";
import { Explanation } from "../health/verdict";
import { isSuspended } from "../journal/entries";
import { operate } from "../operate";
import { useGet } from "../query";
import type { Schedule, ScheduleRun, Selection, Task } from "../schema";
import { lastError } from "../task/give-up";
import { dayTime } from "../time";
import { ActionButton } from "../ui/action";
import { note } from "../ui/notes";
import { zoneOf } from "./zone";

type Run = Pick<ScheduleRun, "nominal_at" | "task_id" | "workflow_id" | "batch_id">;

/** IDs have a fixed length, so they compare as text in the order of their creation. */
const idOf = (run?: Run) => run?.workflow_id || run?.batch_id || run?.task_id || "";

const runOf = (task: Task): Run => ({ ...task, task_id: task.id });

/** The recent runs that are retrying, or have failed since the last one that succeeded, newest first. */
function failedRuns(s: Schedule): Run[] {
  const success = idOf(s.health?.last_success);
  return (s.health?.recent_runs ?? []).filter((r) => r.outcome === "retrying" || (r.outcome === "failed" && idOf(r) > success));
}

/** Bounds the wait for the dialog. */
const maxPages = 5;

/**
 * Returns the live tasks of the failed runs, oldest first. The health is not enough: it has only the last 20 runs, and keeps those whose
 * dead letters were deleted.
 */
async function readFailedTasks(s: Schedule): Promise<{ tasks: Task[]; complete: boolean }> {
  const failed = failedRuns(s).map(idOf);
  const [oldestRecent = ""] = (s.health?.recent_runs ?? []).map(idOf).filter(Boolean).sort();
  const [from = ""] = [idOf(s.health?.last_success), ...failed].sort();
  const failedEarlier = (t: Task) => t.id < oldestRecent && (t.state === "dead_letter" || t.errors.length > 0);
  const where = `schedule == ${quote(s.name)} && id >= ${quote(from)}`;
  const tasks: Task[] = [];
  let cursor = "";
  let pages = 0;
  do {
    const page = await get("tasks", { where, cursor, limit: 1000, omit_payload: true });
    tasks.push(...page.tasks.filter((t) => failed.includes(idOf(runOf(t))) || failedEarlier(t)));
    cursor = page.next_cursor;
    pages++;
  } while (cursor && pages < maxPages);
  return { tasks, complete: !cursor };
}

function tasksOf(run: Run) {
  if (run.workflow_id) return `workflow_id == ${quote(run.workflow_id)}`;
  return run.batch_id ? `batch_id == ${quote(run.batch_id)}` : `id == ${quote(run.task_id)}`;
}

/** An operation covers one queue or all, and a limited token may not start one for all. */
function queueOf(tasks: ({ queue: string } | undefined)[]) {
  const queues = new Set(tasks.map((t) => t?.queue));
  const [queue = ""] = !may("StartOperation", "*") && queues.size === 1 ? queues : [];
  return queue;
}

const timeOf = (s: Schedule, run: Run) => (run.nominal_at ? dayTime(run.nominal_at, zoneOf(s)) : "");

const describe = (runs: Run[]) => (runs.length === 1 ? "the failed run" : plural(runs.length, "failed run"));

/** It selects only dead letters and tasks in a backoff, so it cannot repeat a run that has succeeded since the page was loaded. */
function retry(s: Schedule, runs: Run[], queue: string, remark = "", failed?: Task) {
  // The health's reason can be about any of the failed runs.
  const coversHealth = failedRuns(s).every((r) => runs.some((run) => idOf(run) === idOf(r)));
  operate({
    action: "retry",
    selection: { queue, where: runs.map(tasksOf).join(" || ") },
    what: `${describe(runs)} of ${s.name}`,
    about: (
      <>
        <p>
          Scheduled for {runs.map((run) => timeOf(s, run)).join("; ")}. {remark}
        </p>
        {coversHealth && s.health?.task_id && (
          <p class="wrap">
            <Explanation text={s.health.reason} zone={zoneOf(s)} />
          </p>
        )}
        {!coversHealth && failed && (
          <p class="wrap">
            Task {failed.id} failed: {lastError(failed)?.message.split("\n", 1)}
          </p>
        )}
      </>
    ),
  });
}

/** Returns the callback of a batch that has failed because of it, and otherwise the run. */
async function failedPart(run: Run): Promise<Run> {
  // If the batch is no longer kept, its dead letters can still be retried.
  const batch = run.batch_id ? (await get("batches/{id}", { id: run.batch_id }).catch(() => undefined))?.batch : undefined;
  return batch?.failed_task_id && num(batch.dead_letter) === 0 ? { ...run, batch_id: "", task_id: batch.failed_task_id } : run;
}

/** The overlap policy does not apply to retries, so this starts one run. It stays the oldest until its retry has succeeded. */
async function retryOldest(s: Schedule) {
  const { tasks, complete } = await readFailedTasks(s);
  const runs = tasks.map(runOf);
  const [oldest] = runs;
  const batches = oldest ? [] : failedRuns(s).filter((r) => r.batch_id);
  const [callback] = (await Promise.all(batches.reverse().map(failedPart))).filter((r) => !r.batch_id);
  if (callback) return retry(s, [callback], "");
  if (!oldest && !complete) return note(`${s.name} has too many tasks to search. Retry the run from the schedule's history.`, true);
  if (!oldest) return note(`No failed run of ${s.name} has a task left to retry.`, true);
  const own = tasks.filter((t) => idOf(runOf(t)) === idOf(oldest));
  const others = new Set(runs.map(idOf)).size - 1;
  const remarks = [];
  if (own.every((t) => t.state === "pending" || t.state === "running")) remarks.push("It is already being retried.");
  if (others > 0) {
    remarks.push(
      `${complete ? "" : "At least "}${plural(others, "later failed run")} will remain: retry the next when this one has ended.`,
      "After a newer run succeeds, use Retry in the schedule's history.",
    );
  }
  if (own.some((t) => t.state === "dead_letter")) remarks.push("New ticks do not wait for a retried dead letter.");
  const failed = own.find((t) => t.errors.length > 0);
  retry(s, [oldest], queueOf(own), remarks.join(" "), failed);
}

export function RetryButton({ of: s, run, small = false }: { of: Schedule; run?: Run; small?: boolean }) {
  const runs = run ? [run] : failedRuns(s);
  if (runs.length === 0) return null;
  const queue = queueOf((s.workflow ?? s.batch)?.tasks ?? [s.task]);
  const oldestOnly = !run && s.overlap !== "allow";
  const what = oldestOnly && runs.length > 1 ? "the oldest failed run" : describe(runs);
  return (
    <ActionButton
      needs="StartOperation"
      queue={queue || "*"}
      small={small}
      icon={RotateCcw}
      aria-label={small ? `Retry ${what}: ${run ? timeOf(s, run) : s.name}` : undefined}
      run={async () => (oldestOnly ? retryOldest(s) : retry(s, await Promise.all(runs.map(failedPart)), queue))}
    >
      {run ? "Retry" : `Retry ${what}`}
    </ActionButton>
  );
}

/** Retries a run that has not reached its handler. The health reports it only as waiting, so this reads its task: not for lists. */
export function RetryDeferredButton({ of: s }: { of: Schedule }) {
  const id = s.health?.task_id;
  const waiting = s.health?.recent_runs.some((r) => r.outcome === "waiting");
  return id && waiting ? <RetryDeferredTask key={id} id={id} schedule={s.name} /> : null;
}

function RetryDeferredTask({ id, schedule }: { id: string; schedule: string }) {
  const task = useGet("tasks/{id}", { id, omit_payload: true }).data?.task;
  if (task?.state !== "scheduled" || !task.started_at || task.errors.length > 0 || isSuspended(task)) return null;
  // Without a state, the operation would leave out a task that has never failed.
  const selection: Selection = { queue: task.queue, states: ["scheduled"], where: `id == ${quote(id)}` };
  const run = async () => operate({ action: "retry", selection, what: `the waiting run of ${schedule}` });
  return (
    <ActionButton needs="StartOperation" queue={task.queue} icon={RotateCcw} run={run}>
      Retry the waiting run
    </ActionButton>
  );
}
