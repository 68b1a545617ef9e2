// The ticks of a schedule, and the outcome of what each one enqueued.

import { History } from "lucide";
import { useRef, useState } from "preact/hooks";
import { get } from "../api";
import { batchState } from "../batch-state";
import { duration, plural, word } from "../format";
import { Failure } from "../http";
import { useGet, usePoll } from "../query";
import { href } from "../route";
import type { Schedule, ScheduleRun, ScheduleTick } from "../schema";
import { dateTime, dayTime, unix } from "../time";
import { Button, Pending, State, Tag } from "../ui/basics";
import { ListFooter } from "../ui/listing";
import { backfill } from "./backfill";
import { RetryButton } from "./retry";
import { zoneOf } from "./zone";

type Target = [page: "tasks" | "workflows" | "batches", id: string];

/** The task, workflow or batch that a tick refers to. */
export function targetOf(tick: Pick<ScheduleTick, "task_id" | "workflow_id" | "batch_id">): Target | null {
  if (tick.task_id) return ["tasks", tick.task_id];
  if (tick.workflow_id) return ["workflows", tick.workflow_id];
  return tick.batch_id ? ["batches", tick.batch_id] : null;
}

interface Outcome {
  state: string;
  /** The time from the run's creation to its end, if it has ended. */
  seconds?: number;
}

const outcomeOf = (state: string, from?: string, to?: string): Outcome => ({
  state,
  seconds: from && to ? unix(to) - unix(from) : undefined,
});

async function readOutcome([page, id]: Target, signal: AbortSignal): Promise<Outcome> {
  try {
    if (page === "tasks") {
      const { task } = await get("tasks/{id}", { id, omit_payload: true }, signal);
      return outcomeOf(task.state, task.enqueued_at, task.finished_at);
    }
    if (page === "workflows") {
      const { workflow } = await get("workflows/{id}", { id }, signal);
      return outcomeOf(workflow.state, workflow.created_at, workflow.ended_at);
    }
    const { batch } = await get("batches/{id}", { id }, signal);
    return outcomeOf(batchState(batch), batch.created_at, batch.ended_at);
  } catch (e) {
    if (!(e instanceof Failure) || e.transient) throw e;
    return { state: e.status === 404 ? "not_kept" : "unknown" };
  }
}

const final = ["completed", "succeeded", "cancelled", "not_kept", "unknown"];

/** Returns the outcomes by ID. Final ones are requested only once. */
function useOutcomes(targets: Target[]): Record<string, Outcome> {
  const known = useRef<Record<string, Outcome>>({});
  const load = async (signal: AbortSignal) => {
    const open = targets.filter(([, id]) => !final.includes(known.current[id]?.state ?? ""));
    const read = await Promise.all(open.map(async (target) => [target[1], await readOutcome(target, signal)]));
    known.current = { ...known.current, ...Object.fromEntries(read) };
    return known.current;
  };
  return usePoll(["outcomes", targets], load).data ?? known.current;
}

/** The state to show for a run. The health knows whether an incomplete batch had failed, and whether a callback has failed since. */
export function shownState(state: string, run?: Pick<ScheduleRun, "batch_id" | "outcome">): string {
  const batchEnded = run?.batch_id && ["succeeded", "incomplete"].includes(state);
  return batchEnded && ["failed", "cancelled"].includes(run.outcome) ? run.outcome : state;
}

const pageSize = 20;
const tones: Record<string, "warn" | "bad"> = { skipped: "warn", missed: "bad" };

export function ScheduleHistory({ schedule }: { schedule: Schedule }) {
  const [limit, setLimit] = useState(pageSize);
  const { data, error } = useGet("schedules/{name}/history", { name: schedule.name, limit: limit < 100 ? 100 : 1000 });
  const ticks = data?.ticks.slice(0, limit) ?? [];
  const outcomes = useOutcomes(ticks.map((t) => (t.outcome === "fired" ? targetOf(t) : null)).filter((target) => target !== null));
  if (!data) return <Pending error={error} rows={4} />;
  if (ticks.length === 0) return <p class="none">This schedule has not fired yet.</p>;
  return (
    <div class="scroll">
      <table class="stacked">
        <thead>
          <tr>
            <th>Time</th>
            <th>Tick</th>
            <th>Result</th>
            <th class="n">Duration</th>
            <th>Enqueued</th>
          </tr>
        </thead>
        <tbody>
          {ticks.map((t, i) => (
            <Row key={i} tick={t} schedule={schedule} outcomes={outcomes} />
          ))}
        </tbody>
      </table>
      <ListFooter showMore={data.ticks.length > limit ? () => setLimit(limit + pageSize) : undefined} />
    </div>
  );
}

function Row({ tick: t, schedule: s, outcomes }: { tick: ScheduleTick; schedule: Schedule; outcomes: Record<string, Outcome> }) {
  const fired = t.outcome === "fired"; // otherwise the target is an earlier run that blocked the tick
  const target = targetOf(t);
  const link = target && <a href={href(target)}>{target[1]}</a>;
  const id = fired ? target?.[1] : undefined;
  const outcome = id ? outcomes[id] : undefined;
  // The health has only the recent runs, but it also has those that are unfinished or no longer kept.
  const run = id ? s.health?.recent_runs.find((r) => targetOf(r)?.[1] === id) : undefined;
  const failed = outcome?.state === "dead_letter" || outcome?.state === "failed" || run?.outcome === "retrying";
  const seconds = run?.duration_seconds || outcome?.seconds;
  return (
    <tr>
      <td class="words">{t.nominal_at && <span title={dateTime(t.nominal_at)}>{dayTime(t.nominal_at, zoneOf(s))}</span>}</td>
      <td class="prose">
        <Tag tone={tones[t.outcome]}>{word(t.outcome)}</Tag> {t.origin !== "tick" && <span class="faint">{t.origin}</span>}
        {t.message && (
          <div class="faint">
            {t.message} {!fired && link}
          </div>
        )}
        {t.missed_ticks > 1 && <div class="faint">{plural(t.missed_ticks, "consecutive tick")}</div>}
        {fired && t.late_seconds >= 1 && <span class="faint"> {duration(t.late_seconds)} late</span>}
      </td>
      <td>{outcome && <State of={shownState(outcome.state, run)} />}</td>
      <td class="n">{seconds !== undefined && <span data-is="Duration">{duration(seconds)}</span>}</td>
      <td class="words">
        {fired && link} {failed && <RetryButton of={s} run={t} small />}
        {t.nominal_at && t.origin === "tick" && (t.outcome === "missed" || t.outcome === "skipped") && (
          <Button
            needs="BackfillSchedule"
            queue={s.task?.queue}
            small
            icon={History}
            onClick={() => backfill(s, t.nominal_at, t.last_nominal_at)}
          >
            Backfill
          </Button>
        )}
      </td>
    </tr>
  );
}
