// The button that retries a schedule's failed runs. Unlike a trigger, a retry keeps the time of the run's tick.

import { RotateCcw } from "lucide";
import { isScoped } from "../access";
import { plural, quote } from "../format";
import { operate } from "../operate";
import type { Schedule, ScheduleRun } from "../schema";
import { dayTime } from "../time";
import { Button } from "../ui/basics";
import { zoneOf } from "./zone";

type Run = Pick<ScheduleRun, "nominal_at" | "task_id" | "workflow_id" | "batch_id">;

/** The runs that have failed since the last one that succeeded. */
function failedRuns(s: Schedule): Run[] {
  const runs = s.health?.recent_runs ?? [];
  const success = runs.findIndex((r) => r.outcome === "succeeded");
  return (success < 0 ? runs : runs.slice(0, success)).filter((r) => r.outcome === "failed");
}

function tasksOf(run: Run) {
  if (run.workflow_id) return `workflow_id == ${quote(run.workflow_id)}`;
  return run.batch_id ? `batch_id == ${quote(run.batch_id)}` : `id == ${quote(run.task_id)}`;
}

/** It selects only dead letters, so it cannot repeat a run that has succeeded since the page was loaded. */
export function RetryButton({ of: s, run, small = false }: { of: Schedule; run?: Run; small?: boolean }) {
  const runs = run ? [run] : failedRuns(s);
  if (runs.length === 0) return null;
  // An operation covers one queue or all, and a limited token may not start one for all.
  const queues = new Set(((s.workflow ?? s.batch)?.tasks ?? [s.task]).map((t) => t?.queue));
  const [queue = ""] = isScoped() && queues.size === 1 ? queues : [];
  const what = runs.length === 1 ? "the failed run" : plural(runs.length, "failed run");
  const times = runs.flatMap((r) => (r.nominal_at ? [dayTime(r.nominal_at, zoneOf(s))] : []));
  const retry = () =>
    operate({
      action: "retry",
      selection: { queue, states: ["dead_letter"], where: runs.map(tasksOf).join(" || ") },
      what: `${what} of ${s.name}`,
      about: <p>Scheduled for {times.join("; ")}.</p>,
    });
  return (
    <Button
      needs="StartOperation"
      queue={queue || "*"}
      small={small}
      icon={RotateCcw}
      aria-label={small ? `Retry ${what}: ${run ? times[0] : s.name}` : undefined}
      onClick={retry}
    >
      {run ? "Retry" : `Retry ${what}`}
    </Button>
  );
}
