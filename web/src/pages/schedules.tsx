import { CalendarClock, History, Pause, Pencil, Play, Plus, SearchX, Trash2, Zap } from "lucide";
import { may } from "../access";
import { del, get, post } from "../api";
import { backfill } from "../backfill";
import { inWords } from "../cron";
import { showTasks } from "../filter";
import { duration, plural, quote, word } from "../format";
import { useGet, usePoll } from "../query";
import { go, href, type Route } from "../route";
import { editSchedule, misfires, newSchedule, overlaps } from "../schedule-form";
import type { Schedule, ScheduleTick, Task } from "../schema";
import { dateTime, dayTime } from "../time";
import { ActionButton } from "../ui/action";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, State, Stored, Tag, When } from "../ui/basics";
import { Command } from "../ui/command";
import { ask } from "../ui/dialog";

export function Schedules({ route }: { route: Route }) {
  const name = route.path[1];
  return name ? <One name={name} /> : <All />;
}

/** In which its times are shown, as its expression means them. */
const zoneOf = (s: Schedule) => s.spec.time_zone || "UTC";

const madeBy = (schedule: string) => `schedule == ${quote(schedule)}`;

/** The page of what a tick has made, and its ID. */
function made(of: { task_id: string; workflow_id?: string; batch_id?: string }): [page: string, id: string] | null {
  if (of.task_id) return ["tasks", of.task_id];
  if (of.workflow_id) return ["workflows", of.workflow_id];
  return of.batch_id ? ["batches", of.batch_id] : null;
}

function What({ of: s }: { of: Schedule }) {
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

function All() {
  const { data, error } = useGet("schedules", { limit: 1000 });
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
        <Button needs="operate" look="main" icon={Plus} onClick={newSchedule}>
          New schedule
        </Button>
      }
    >
      {!data ? (
        <Pending error={error} />
      ) : data.schedules.length === 0 ? (
        <Empty icon={CalendarClock} title="No schedules yet">
          <p>A schedule enqueues a task at each of its times, once, whichever member leads.</p>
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
                {data.schedules.map((s) => (
                  <tr key={s.name}>
                    <th scope="row">
                      <a href={href(["schedules", s.name])}>{s.name}</a> <Marks of={s} />{" "}
                      {failing.has(s.name) && (
                        <a href={showTasks({ state: "dead_letter", where: [madeBy(s.name)] })}>
                          <Tag tone="bad">Dead letters</Tag>
                        </a>
                      )}
                    </th>
                    <td title={s.spec.expression}>
                      {inWords(s.spec.expression)}
                      {s.spec.time_zone && <span class="faint"> {s.spec.time_zone}</span>}
                    </td>
                    <td class="prose">
                      <What of={s} />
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
          {data.next_cursor && <p class="none">The first {data.schedules.length} by name.</p>}
        </Panel>
      )}
    </Page>
  );
}

function PauseButton({ of: { name, paused, ended, task }, small = false }: { of: Schedule; small?: boolean }) {
  const held = paused || ended !== "";
  const label = held ? "Resume" : "Pause";
  return (
    <ActionButton
      key={label}
      needs="operate"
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
  const history = useGet("schedules/{name}/history", { name, limit: 100 });
  const tasks = usePoll(["schedule tasks", name], (signal) => madeTasks(name, data?.schedule.task?.queue, signal));
  if (error && !error.transient && !data)
    return (
      <Empty icon={SearchX} title={`There is no schedule ${name}`}>
        <a href={href("schedules")}>All schedules</a>
      </Empty>
    );
  if (!data) return <Pending error={error} />;
  const s = data.schedule;
  const trigger = async (request_id: string) => {
    const to = made(await post("schedules/{name}:trigger", { name, request_id }));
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
          <ActionButton needs="operate" queue={s.task?.queue} icon={Zap} run={trigger} done="Triggered">
            Trigger now
          </ActionButton>
          <Button needs="operate" queue={s.task?.queue} icon={History} onClick={() => backfill(s.name)}>
            Backfill
          </Button>
          <PauseButton of={s} />
          <Button needs="operate" queue={s.task?.queue} icon={Pencil} onClick={() => editSchedule(s)}>
            Edit
          </Button>
          <Button
            needs="operate"
            queue={s.task?.queue}
            icon={Trash2}
            aria-label="Delete"
            title="Delete"
            onClick={() =>
              ask({
                title: `Delete the schedule ${s.name}?`,
                text: "Its history goes too. Tasks that it has made go on.",
                action: "Delete",
                danger: true,
                run: remove,
                done: `${s.name} is deleted`,
              })
            }
          />
        </>
      }
    >
      <p class="lead">
        {inWords(s.spec.expression)}
        {!s.spec.expression.startsWith("@every") && `, ${zoneOf(s)}`}
      </p>
      <div class="split">
        <Panel title="History" flush>
          {!history.data ? (
            <Pending error={history.error} rows={4} />
          ) : history.data.ticks.length === 0 ? (
            <p class="none">It hasn't fired yet.</p>
          ) : (
            <Ledger ticks={history.data.ticks} schedule={s} tasks={tasks.data} />
          )}
        </Panel>
        <div>
          <Panel title="Next">
            {s.paused || s.next_times.length === 0 ? (
              <p class="faint">{s.paused ? "Nothing while it is paused." : "It doesn't fire any more."}</p>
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
                <code>{s.spec.expression}</code>
              </Fact>
              <Fact name="Enqueues">
                <What of={s} />
              </Fact>
              <Fact name="If one still runs">{overlaps[s.overlap]}</Fact>
              <Fact name="Missed times">{misfires[s.misfire?.policy ?? "fire_once"]}</Fact>
              <Fact name="Spread over">{s.spec.jitter_seconds > 0 && duration(s.spec.jitter_seconds)}</Fact>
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
            {s.task?.payload && <Stored base64={s.task.payload} what="Payload" />}
          </Panel>
        </div>
      </div>
    </Page>
  );
}

/** The tasks that a schedule has made, by ID, as far as they are still known. */
async function madeTasks(schedule: string, queue: string | undefined, signal: AbortSignal): Promise<Map<string, Task>> {
  const query = { where: madeBy(schedule), newest_first: true, omit_payload: true, limit: 100 };
  const lists = [get("tasks", query, signal), get("tasks", { ...query, queue, states: ["completed", "cancelled"] }, signal)];
  return new Map((await Promise.all(lists)).flatMap((l) => l.tasks.map((t) => [t.id, t])));
}

const links = (page: string, ids: string[] = []) =>
  ids.map((id) => (
    <div key={id}>
      <a href={href([page, id])}>{id}</a>
    </div>
  ));

function Made({ of }: { of: ScheduleTick }) {
  const to = made(of);
  return to && <a href={href(to)}>{to[1]}</a>;
}

const tones: Record<string, "good" | "warn" | "bad" | ""> = { fired: "good", skipped: "warn", missed: "bad", queued: "" };

function Ledger({ ticks, schedule: s, tasks }: { ticks: ScheduleTick[]; schedule: Schedule; tasks: Map<string, Task> | undefined }) {
  return (
    <div class="scroll">
      <table class="stacked">
        <thead>
          <tr>
            <th>Time</th>
            <th>Outcome</th>
            <th>Task</th>
            <th>Made</th>
          </tr>
        </thead>
        <tbody>
          {ticks.map((t, i) => {
            const fired = t.outcome === "fired"; // else its task is an earlier one, which was in the way
            return (
              <tr key={i}>
                <td>{t.nominal_at && <span title={dateTime(t.nominal_at)}>{dayTime(t.nominal_at, zoneOf(s))}</span>}</td>
                <td class="prose">
                  <Tag tone={tones[t.outcome] ?? ""}>{word(t.outcome)}</Tag> {t.origin !== "tick" && <span class="faint">{t.origin}</span>}
                  {t.message && (
                    <div class="faint">
                      {t.message} {!fired && <Made of={t} />}
                    </div>
                  )}
                  {t.missed_ticks > 1 && <div class="faint">{plural(t.missed_ticks, "time")} in a row</div>}
                  {fired && t.late_seconds >= 1 && <span class="faint"> {duration(t.late_seconds)} late</span>}
                </td>
                <td>{fired && tasks?.has(t.task_id) && <State of={tasks.get(t.task_id)?.state ?? ""} />}</td>
                <td>
                  {fired && <Made of={t} />}
                  {t.nominal_at && (t.outcome === "missed" || t.outcome === "skipped") && may("operate", s.task?.queue) && (
                    <Button small icon={History} onClick={() => backfill(s.name, t.nominal_at, t.last_nominal_at)}>
                      Backfill
                    </Button>
                  )}
                </td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </div>
  );
}
