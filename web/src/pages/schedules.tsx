import { CalendarClock, History, Pause, Pencil, Play, Plus, Trash2, Zap } from "lucide";
import { del, post } from "../api";
import { showTasks } from "../filter";
import { duration, plural, quote } from "../format";
import { matchesWords, useListing } from "../listing";
import { useGet } from "../query";
import { go, href, type Route } from "../route";
import { backfill } from "../schedule/backfill";
import { editSchedule, misfires, newSchedule, overlaps } from "../schedule/form";
import { ScheduleHistory, targetOf } from "../schedule/history";
import { describe } from "../schedule/preview";
import type { Schedule } from "../schema";
import { dateTime, dayTime } from "../time";
import { ActionButton } from "../ui/action";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, Tag, When } from "../ui/basics";
import { Command } from "../ui/command";
import { ask } from "../ui/dialog";
import { ListFooter, SearchField } from "../ui/listing";
import { Unavailable } from "../ui/unavailable";
import { Stored } from "../viewer/stored";

export function Schedules({ route }: { route: Route }) {
  const name = route.path[1];
  return name ? <One name={name} /> : <All route={route} />;
}

/** A schedule's times are shown in the zone of its expression. */
const zoneOf = (s: Schedule) => s.spec.time_zone || "UTC";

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
      {s.task?.kind || "a task"} in <a href={href(["queues", s.task?.queue ?? ""])}>{s.task?.queue}</a>
    </>
  );
}

function Marks({ of: s }: { of: Schedule }) {
  return (
    <>
      {s.paused && <Tag tone="warn">Paused</Tag>} {s.ended && <Tag>Ended</Tag>}
    </>
  );
}

function All({ route }: { route: Route }) {
  const query = route.query.get("q") ?? "";
  const match = query
    ? (s: Schedule) => matchesWords(query, s.name, s.task?.queue, s.task?.kind, s.workflow?.name, s.batch?.name)
    : undefined;
  const { items, error, ...footer } = useListing("schedules", (page) => page.schedules, { match });
  const dead = useGet(
    "tasks",
    { states: ["dead_letter"], where: 'schedule != ""', newest_first: true, omit_payload: true, limit: 200 },
    { every: 10_000 },
  );
  const failing = new Set(dead.data?.tasks.map((t) => t.schedule));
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
      {!items ? (
        <Pending error={error} />
      ) : items.length === 0 && match ? (
        <p class="none">No schedules match.</p>
      ) : items.length === 0 ? (
        <Empty icon={CalendarClock} title="No schedules yet">
          <p>A schedule enqueues a task at the times that you specify.</p>
          <Command text="rowlock schedule put report reports --cron '0 6 * * mon-fri'" />
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table class="stacked">
              <thead>
                <tr>
                  <th>Schedule</th>
                  <th>When</th>
                  <th>Enqueues</th>
                  <th class="n">Next</th>
                  <th class="n">Unfinished</th>
                  <th>
                    <span class="hidden">Actions</span>
                  </th>
                </tr>
              </thead>
              <tbody>
                {items.map((s) => (
                  <tr key={s.name}>
                    <th scope="row">
                      <a href={href(["schedules", s.name])}>{s.name}</a> <Marks of={s} />{" "}
                      {failing.has(s.name) && (
                        <a href={showTasks({ state: "dead_letter", where: [enqueuedBy(s.name)] })}>
                          <Tag tone="bad">Dead letters</Tag>
                        </a>
                      )}
                    </th>
                    <td class="prose wrap" title={s.spec.expression}>
                      {describe(s)}
                    </td>
                    <td class="prose">
                      <Template of={s} />
                    </td>
                    <td class="n" data-is="Next">
                      {s.paused ? "–" : <When at={s.next_at} />}
                    </td>
                    <td class="n spare">{s.live_tasks}</td>
                    <td class="n">
                      <PauseButton of={s} small />
                    </td>
                  </tr>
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

function PauseButton({ of: { name, paused, ended, task }, small = false }: { of: Schedule; small?: boolean }) {
  const held = paused || ended !== "";
  const label = held ? "Resume" : "Pause";
  return (
    <ActionButton
      key={label}
      needs={held ? "ResumeSchedule" : "PauseSchedule"}
      queue={task?.queue}
      small={small}
      icon={held ? Play : Pause}
      aria-label={small ? `${label} ${name}` : undefined}
      title={small ? label : undefined}
      run={(request_id) => post(held ? "schedules/{name}:resume" : "schedules/{name}:pause", { name, request_id })}
      done={`${held ? "Resumed" : "Paused"} ${name}`}
    >
      {!small && label}
    </ActionButton>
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
  const trigger = async (request_id: string) => {
    const to = targetOf(await post("schedules/{name}:trigger", { name, request_id }));
    if (to) go(href(to));
  };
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
          <ActionButton needs="TriggerSchedule" queue={s.task?.queue} icon={Zap} run={trigger} done="Triggered">
            Trigger now
          </ActionButton>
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
                text: "Its history will be deleted too. Tasks that it has already enqueued are not affected.",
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
      <p class="lead">{describe(s)}</p>
      <div class="split">
        <Panel title="History" flush>
          <ScheduleHistory schedule={s} />
        </Panel>
        <div>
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
              <Fact name="Priority">{s.task?.priority}</Fact>
              <Fact name="Labels">{labels.length > 0 && labels.map((label) => <Tag key={label}>{label}</Tag>)}</Fact>
              <Fact name="On overlap">{overlaps[s.overlap]}</Fact>
              <Fact name="Missed ticks">{misfires[s.misfire?.policy ?? "fire_once"]}</Fact>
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
