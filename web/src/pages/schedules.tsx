import { CalendarClock, History, Pencil, Plus, Trash2 } from "lucide";
import { useState } from "preact/hooks";
import { del } from "../api";
import { showTasks } from "../filter";
import { count, duration, plural, quote } from "../format";
import { Explanation, Finding, Verdict } from "../health/verdict";
import { matchesWords, useListing } from "../listing";
import { mayUndo, ownerOf } from "../owner";
import { useGet } from "../query";
import { go, href, type Route } from "../route";
import { backfill } from "../schedule/backfill";
import { commandOf } from "../schedule/draft";
import { editSchedule, misfires, newSchedule, overlaps } from "../schedule/form";
import { ScheduleHistory } from "../schedule/history";
import { AcknowledgeButton, PauseButton } from "../schedule/notes";
import { RetryButton, RetryDeferredButton } from "../schedule/retry";
import { RunLegend, RunStrip, RunSummary } from "../schedule/runs";
import { TriggerButton } from "../schedule/trigger";
import { useUnhealthySchedules } from "../schedule/unhealthy";
import { zoneOf } from "../schedule/zone";
import type { Schedule } from "../schema";
import { dateTime, dayTime } from "../time";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, Tag, When } from "../ui/basics";
import { Command } from "../ui/command";
import { ask } from "../ui/dialog";
import { ListFooter, SearchField, setParams } from "../ui/listing";
import { Tabs } from "../ui/tabs";
import { Unavailable } from "../ui/unavailable";
import { Stored } from "../viewer/stored";
import "../schedule/list.css";

export function Schedules({ route }: { route: Route }) {
  const name = route.path[1];
  return name ? <One name={name} /> : <All route={route} />;
}

const enqueuedBy = (schedule: string) => `schedule == ${quote(schedule)}`;

function Template({ of: s }: { of: Schedule }) {
  const group = s.workflow ?? s.batch;
  if (group)
    return (
      <>
        {group.name || (s.workflow ? "a workflow" : "a batch")} <span class="faint">{plural(group.tasks.length, "task")}</span>
      </>
    );
  return (
    <>
      {commandOf(s)?.replace(/^(.{120}).+/su, "$1…") || s.task?.kind || "a task"} in{" "}
      <a href={href(["queues", s.task?.queue ?? ""])}>{s.task?.queue}</a>
    </>
  );
}

function Marks({ of: s }: { of: Schedule }) {
  return (
    <>
      <Verdict of={s.health} /> {s.health?.slow && <Tag tone="warn">Slow</Tag>} {s.health?.acknowledgement && <Tag>Acknowledged</Tag>}
    </>
  );
}

const pageSize = 100;

/** Lists the unhealthy schedules, and then the others unless only is set. With paused, it lists only the paused schedules. */
function useSchedules(match: ((s: Schedule) => boolean) | undefined, only: boolean, paused: boolean) {
  const [limit, setLimit] = useState(pageSize);
  const { items, error, ...footer } = useListing("schedules", (page) => page.schedules, {
    match: only ? undefined : match,
    filter: paused ? { paused } : undefined,
  });
  const found = useUnhealthySchedules();
  const live = new Map(items?.map((s) => [s.name, s]));
  const unhealthy = found.data?.schedules.map((s) => live.get(s.name) ?? s).filter(match ?? Boolean);
  const known = Boolean(found.data?.complete);
  const first = unhealthy?.slice(0, limit) ?? [];
  const common = { known, unhealthy: unhealthy?.length, error: error ?? found.error };
  if (paused) return { ...common, ...footer, items };
  if (first.length < (unhealthy?.length ?? 0)) return { ...common, items: first, showMore: () => setLimit(limit + pageSize) };
  if (only) return { ...common, items: unhealthy };
  const listed = new Set(first.map((s) => s.name));
  return { ...common, ...footer, items: found.loading || !items ? undefined : [...first, ...items.filter((s) => !listed.has(s.name))] };
}

function All({ route }: { route: Route }) {
  const query = route.query.get("q") ?? "";
  const only = route.query.get("health") === "unhealthy";
  const paused = route.query.get("health") === "paused";
  const found = (s: Schedule) => matchesWords(query, s.name, s.task?.queue, s.task?.kind, commandOf(s), s.workflow?.name, s.batch?.name);
  const match = query ? found : undefined;
  const { items, error, known, unhealthy = 0, ...footer } = useSchedules(match, only, paused);
  return (
    <Page
      title="Schedules"
      actions={
        <>
          <SearchField route={route} label="Find a schedule" />
          <Button needs="PutSchedule" look="main" icon={Plus} onClick={newSchedule}>
            New schedule
          </Button>
        </>
      }
    >
      <div class="bar">
        <Tabs
          label="Health"
          at={only ? "unhealthy" : paused ? "paused" : ""}
          choose={(health) => setParams(route, { health })}
          of={[
            { id: "", name: "All" },
            { id: "unhealthy", name: "Unhealthy", count: known ? count(unhealthy) : "–" },
            { id: "paused", name: "Paused" },
          ]}
        />
      </div>
      {!items ? (
        <Pending error={error} />
      ) : items.length === 0 && only && !match ? (
        <p class="none">{known ? "No schedules are unhealthy." : "There are too many schedules to check them all."}</p>
      ) : items.length === 0 && match ? (
        <p class="none">No schedules match.</p>
      ) : items.length === 0 && paused ? (
        <p class="none">No schedules are paused.</p>
      ) : items.length === 0 ? (
        <Empty icon={CalendarClock} title="No schedules yet">
          <p>A schedule enqueues a task at the times that you specify.</p>
          <Command text="rowlock schedule put report reports --cron '0 6 * * mon-fri'" />
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table class="stacked roomy schedules">
              <thead>
                <tr>
                  <th>Schedule</th>
                  <th>Health</th>
                  <th>Recent runs</th>
                  <th>Next</th>
                  <th>
                    <span class="hidden">Actions</span>
                  </th>
                </tr>
              </thead>
              <tbody>
                {items.map((s) => (
                  <Row key={s.name} of={s} />
                ))}
              </tbody>
            </table>
          </div>
        </Panel>
      )}
      <ListFooter {...footer} />
    </Page>
  );
}

function Row({ of: s }: { of: Schedule }) {
  const h = s.health;
  return (
    <tr>
      <th scope="row">
        <a href={href(["schedules", s.name])}>{s.name}</a>
        <div class="faint">
          <Template of={s} />
        </div>
      </th>
      <td class="prose">
        <Marks of={s} />
        {h?.verdict !== "ok" && (
          <p class="reason">
            <Explanation text={h?.reason ?? ""} zone={zoneOf(s)} />
          </p>
        )}
        <RetryButton of={s} small />
      </td>
      <td class="prose">
        <RunStrip of={s} />
        {h?.last_run && (
          <div>
            <RunSummary of={h.last_run} />
          </div>
        )}
        {h?.last_run && h.last_run.outcome !== "succeeded" && (
          <div class="faint">
            {h.last_success ? (
              <>
                Last success <When at={h.last_success.ended_at} />
              </>
            ) : (
              "No known success"
            )}
          </div>
        )}
      </td>
      <td class="prose" title={s.spec.expression}>
        {!s.paused && s.next_at && (
          <span data-is="Next">
            <When at={s.next_at} />
          </span>
        )}
        <div class="faint">{s.description}</div>
      </td>
      <td>
        <div class="actions">
          <AcknowledgeButton of={s} small />
          <TriggerButton of={s} small />
          <PauseButton of={s} small />
        </div>
      </td>
    </tr>
  );
}

function RecentRuns({ of: s }: { of: Schedule }) {
  const h = s.health;
  if (!h?.recent_runs.length) return null;
  return (
    <Panel title="Recent runs">
      <RunStrip of={s} />
      <RunLegend of={s} />
      <Facts>
        <Fact name="Last run">{h.last_run && <RunSummary of={h.last_run} />}</Fact>
        <Fact name="Last success">{h.last_success ? <When at={h.last_success.ended_at} /> : "None known"}</Fact>
        <Fact name="Usual duration">{h.usual_seconds > 0 && duration(h.usual_seconds)}</Fact>
        <Fact name="Ticks not run">{h.lost_ticks > 0 && count(h.lost_ticks)}</Fact>
      </Facts>
    </Panel>
  );
}

function One({ name }: { name: string }) {
  const { data, error } = useGet("schedules/{name}", { name });
  if (!data)
    return (
      <Unavailable error={error} what="schedule" list="schedules">
        It may have been deleted.
      </Unavailable>
    );
  const s = data.schedule;
  const labels = Object.entries(s.task?.labels ?? {}).map(([key, value]) => `${key}=${value}`);
  const remove = async (request_id: string) => {
    await del("schedules/{name}", { name, request_id });
    go(href("schedules"));
  };
  return (
    <Page
      above={<a href={href("schedules")}>Schedules</a>}
      title={
        <>
          {s.name} <Marks of={s} />
        </>
      }
      actions={
        <>
          <AcknowledgeButton of={s} />
          <RetryButton of={s} />
          <RetryDeferredButton of={s} />
          <TriggerButton of={s} />
          <Button needs="BackfillSchedule" queue={s.task?.queue} icon={History} onClick={() => backfill(s)}>
            Backfill
          </Button>
          <PauseButton of={s} />
          <Button needs="PutSchedule" queue={s.task?.queue} icon={Pencil} onClick={() => editSchedule(s)}>
            Edit
          </Button>
          <Button
            needs="DeleteSchedule"
            queue={s.task?.queue}
            icon={Trash2}
            aria-label="Delete"
            title="Delete"
            onClick={() =>
              ask({
                title: `Delete the schedule ${s.name}?`,
                text: `Its history will be deleted too. Tasks that it has already enqueued are not affected. ${mayUndo(s)}`,
                action: "Delete",
                danger: true,
                run: remove,
                done: `Deleted ${s.name}`,
              })
            }
          />
        </>
      }
    >
      <p class="lead">{s.description}</p>
      {(s.health?.verdict !== "ok" || s.health.task_id) && (
        <Finding bad={s.health?.unhealthy}>
          <Explanation text={s.health?.reason ?? ""} zone={zoneOf(s)} />
        </Finding>
      )}
      <div class="split">
        <Panel title="History" flush actions={<a href={showTasks({ where: [enqueuedBy(name)] })}>All tasks</a>}>
          <ScheduleHistory schedule={s} />
        </Panel>
        <div>
          <RecentRuns of={s} />
          <Panel title="Next">
            {s.paused || s.next_times.length === 0 ? (
              <p class="faint">{s.paused ? "The schedule is paused." : "The schedule will not fire again."}</p>
            ) : (
              <ol class="times">
                {s.next_times.map((t) => (
                  <li key={t}>
                    <span>{dayTime(t, zoneOf(s))}</span> <When at={t} />
                  </li>
                ))}
              </ol>
            )}
          </Panel>
          <Panel title="Details">
            <Facts>
              <Fact name="Expression">
                {s.spec.expression.split("\n").map((line) => (
                  <div key={line} class="code">
                    {line}
                  </div>
                ))}
              </Fact>
              <Fact name="Enqueues">
                <Template of={s} />
              </Fact>
              <Fact name="Managed by">{ownerOf(s)}</Fact>
              <Fact name="Paused">{s.health?.pause && <When at={s.health.pause.at} />}</Fact>
              <Fact name="Acknowledged">{s.health?.acknowledgement && <When at={s.health.acknowledgement.at} />}</Fact>
              <Fact name="Priority">{s.task?.priority}</Fact>
              <Fact name="Give up after">{s.task?.give_up_after_seconds && duration(s.task.give_up_after_seconds)}</Fact>
              <Fact name="Cost">{s.task?.cost && count(s.task.cost)}</Fact>
              <Fact name="Labels">{labels.length > 0 && labels.map((label) => <Tag key={label}>{label}</Tag>)}</Fact>
              <Fact name="On overlap">{overlaps[s.overlap]}</Fact>
              <Fact name="Missed ticks">{misfires[s.misfire?.policy ?? "fire_once"]}</Fact>
              <Fact name="Deadline">
                {s.deadline_seconds > 0
                  ? `${duration(s.deadline_seconds)} after each tick`
                  : s.effective_deadline_seconds > 0 && `${duration(s.effective_deadline_seconds)} after the tick (default)`}
              </Fact>
              <Fact name="Jitter">{s.spec.jitter_seconds > 0 && duration(s.spec.jitter_seconds)}</Fact>
              <Fact name="Ends">{s.spec.end_at && dateTime(s.spec.end_at)}</Fact>
              <Fact name="Runs">{s.max_runs > 0 && `${s.runs} of ${s.max_runs}`}</Fact>
              <Fact name="Unfinished">
                {s.live_tasks > 0 &&
                  [
                    ...links("tasks", s.live_task_ids),
                    ...links("workflows", s.live_workflow_ids),
                    ...links("batches", s.live_batch_ids),
                  ].slice(0, 10)}
              </Fact>
            </Facts>
            {s.task?.payload && <Stored base64={s.task.payload} what="payload" owner={name} />}
          </Panel>
        </div>
      </div>
    </Page>
  );
}

const links = (page: string, ids: string[] = []) =>
  ids.map((id) => (
    <div key={id}>
      <a href={href([page, id])}>{id}</a>
    </div>
  ));
