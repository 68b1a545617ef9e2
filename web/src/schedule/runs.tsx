// A schedule's recent runs. Each outcome has its own shape as well as a color.

import { duration, plural } from "../format";
import type { Schedule, ScheduleRun } from "../schema";
import { dayTime } from "../time";
import { Tag, When } from "../ui/basics";
import { zoneOf } from "./zone";
import "./runs.css";

const outcomeOf = (r: ScheduleRun) =>
  r.ticks > 0 ? `${plural(r.ticks, "tick")} ${r.outcome}` : `${r.outcome}${r.retried ? " on a retry" : ""}${r.slow ? " (slow)" : ""}`;

/** Describes runs in words, and counts consecutive equal outcomes. */
export function describeRuns(runs: ScheduleRun[]): string {
  const groups: { text: string; n: number; series: boolean }[] = [];
  for (const r of runs) {
    const last = groups.at(-1);
    if (last?.text === outcomeOf(r) && !last.series) last.n++;
    else groups.push({ text: outcomeOf(r), n: 1, series: r.ticks > 0 });
  }
  return groups.map(({ text, n, series }) => (series ? text : `${n} ${text}`)).join(", ");
}

export function RunStrip({ of: s }: { of: Schedule }) {
  const runs = s.health?.recent_runs.toReversed() ?? [];
  if (runs.length === 0) return null;
  const title = (r: ScheduleRun) =>
    [r.nominal_at && dayTime(r.nominal_at, zoneOf(s)), outcomeOf(r), r.duration_seconds > 0 && duration(r.duration_seconds)]
      .filter(Boolean)
      .join(" · ");
  return (
    <div class="runs" role="img" aria-label={`Recent runs, oldest first: ${describeRuns(runs)}`}>
      {runs.map((r, i) => (
        <i key={i} data-outcome={r.outcome} title={title(r)} />
      ))}
    </div>
  );
}

/** Names the shapes in a schedule's strip. */
export function RunLegend({ of: s }: { of: Schedule }) {
  return (
    <div class="run-legend faint">
      {[...new Set(s.health?.recent_runs.map((r) => r.outcome))].map((outcome) => (
        <span key={outcome} class="runs">
          <i data-outcome={outcome} /> {outcome}
        </span>
      ))}
    </div>
  );
}

/** When a run was due, its outcome and its duration. */
export function RunSummary({ of: r }: { of: ScheduleRun }) {
  return (
    <>
      <When at={r.nominal_at ?? r.ended_at} />, {r.outcome}
      {r.duration_seconds > 0 && (
        <>
          {r.ended_at ? " after " : " for "}
          <span class="unbroken">{duration(r.duration_seconds)}</span>
        </>
      )}{" "}
      {r.slow && <Tag tone="warn">Slow</Tag>}
    </>
  );
}
