import { Cpu, LogOut, PlugZap } from "lucide";
import { useState } from "preact/hooks";
import { isScoped } from "../access";
import { post } from "../api";
import { filterURL, showTasks } from "../filter";
import { count, duration, num, plural } from "../format";
import { Finding } from "../health/verdict";
import { unlessRemoved } from "../mutation";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { Worker } from "../schema";
import { jobOf } from "../task/name";
import { Message } from "../task/timeline";
import { unix, useNow } from "../time";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, Tag, When } from "../ui/basics";
import { Command } from "../ui/command";
import { ask } from "../ui/dialog";
import { ListFooter, SearchField } from "../ui/listing";
import { note } from "../ui/notes";
import { Unavailable } from "../ui/unavailable";
import { Labels } from "../worker-facts";

export function Workers({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <One id={id} /> : <All route={route} />;
}

function Marks({ of: w }: { of: Worker }) {
  return (
    <>
      {w.draining && <Tag tone="warn">Draining</Tag>} {w.silent_since && <Tag tone="bad">Unresponsive</Tag>}{" "}
      {w.paused_reason && <Tag tone="bad">Paused</Tag>} {w.lost_at && <Tag tone="bad">Lost</Tag>}
    </>
  );
}

const whyLost = (w: Worker) => (w.lost_reason === "evicted" ? "Evicted by an operator" : "Stopped sending heartbeats");

/** The first two cells of a worker's row. */
function Identity({ of: w }: { of: Worker }) {
  return (
    <>
      <th scope="row">
        <a href={href(["workers", w.session_id])}>{w.info?.worker_id || w.session_id}</a> <Marks of={w} /> <Labels of={w.info?.labels} />
      </th>
      <td class="prose">{w.info?.queues.map((q) => q.queue).join(", ")}</td>
    </>
  );
}

/** How many of the attempts that the worker has ended have failed. */
function Failures({ of: { outcomes } }: { of: Worker }) {
  if (!outcomes) return <span class="faint">Unknown</span>;
  const failed = num(outcomes.failed);
  const text = `${count(failed)} of ${count(failed + num(outcomes.completed))}`;
  return failed ? <Tag tone="bad">{text}</Tag> : text;
}

const hidden = "Workers that also serve queues outside your access are hidden. A queue's page counts all of its workers.";

const pageSize = 100;

/** Ranks a worker by how much it needs attention. There are few ranks, so that the rows do not move with each poll. */
function trouble(w: Worker): number {
  const failed = num(w.outcomes?.failed);
  if (w.silent_since || w.paused_reason) return 4;
  if (failed > num(w.outcomes?.completed)) return 3; // in a large fleet, most workers have had some failure
  if (failed > 0) return 2;
  return w.draining ? 1 : 0;
}

const lostPageSize = 20;

/** The marks that a search finds. The server searches only what a worker says about itself. */
const marks = new Map<string, (w: Worker) => unknown>([
  ["paused", (w) => w.paused_reason],
  ["draining", (w) => w.draining],
  ["unresponsive", (w) => w.silent_since],
]);

function All({ route }: { route: Route }) {
  const search = route.query.get("q")?.trim() ?? "";
  const [limit, setLimit] = useState(pageSize);
  const [lostLimit, setLostLimit] = useState(lostPageSize);
  const { data, error } = useGet("workers", { search, lost_limit: lostLimit }, { every: 3000 });
  const hasMark = marks.get(search.toLowerCase());
  const marked = useGet("workers", hasMark ? {} : null, { every: 3000 }).data?.workers.filter((w) => hasMark?.(w)) ?? [];
  const all = [...new Map([...marked, ...(data?.workers ?? [])].map((w) => [w.session_id, w])).values()];
  const shown = all.toSorted((a, b) => trouble(b) - trouble(a)).slice(0, limit);
  const [countedSince] = all.flatMap((w) => w.outcomes?.since ?? []).sort((a, b) => unix(a) - unix(b));
  return (
    <Page title="Workers" actions={<SearchField route={route} label="Find a worker" />}>
      {!data ? (
        <Pending error={error} />
      ) : all.length === 0 ? (
        <NoWorkers searched={search !== ""} />
      ) : (
        <Panel flush>
          <div class="scroll">
            <table data-spare="2 5">
              <thead>
                <tr>
                  <th>Worker</th>
                  <th>Queues</th>
                  <th class="n">Running</th>
                  <th class="n">Failed attempts</th>
                  <th class="n">Connected</th>
                  <th class="n">Last heartbeat</th>
                </tr>
              </thead>
              <tbody>
                {shown.map((w) => (
                  <tr key={w.session_id}>
                    <Identity of={w} />
                    <td class="n">{count(w.running)}</td>
                    <td class="n">
                      <Failures of={w} />
                    </td>
                    <td class="n">
                      <When at={w.opened_at} />
                    </td>
                    <td class="n">
                      <When at={w.heartbeat_at} />
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
          {shown.length < all.length && (
            <p class="none">
              Showing {count(shown.length)} of {plural(all.length, "worker")}, troubled ones first.
            </p>
          )}
          {countedSince && (
            <p class="none">
              Attempts are counted since a worker connected, or since the leader restarted if that is later. The earliest count began{" "}
              <When at={countedSince} />.
            </p>
          )}
          {isScoped() && <p class="none">{hidden}</p>}
        </Panel>
      )}
      {shown.length < all.length && <ListFooter showMore={() => setLimit(limit + pageSize)} />}
      {data && data.lost.length > 0 && <Lost workers={data.lost} total={data.lost_total ?? 0} />}
      {data && data.lost.length < (data.lost_total ?? 0) && <ListFooter showMore={() => setLostLimit(lostLimit + pageSize)} />}
    </Page>
  );
}

function NoWorkers({ searched }: { searched: boolean }) {
  if (searched || isScoped())
    return (
      <Empty icon={Cpu} title={searched ? "No connected workers match" : "No workers are visible"}>
        {isScoped() && <p>{hidden}</p>}
      </Empty>
    );
  return (
    <Empty icon={Cpu} title="No workers are connected">
      <p>A worker runs tasks by starting a program, requesting a URL or calling a handler in your code.</p>
      <Command text="rowlock worker --queues hello --exec 'tr a-z A-Z'" />
    </Empty>
  );
}

function Lost({ workers, total }: { workers: Worker[]; total: number }) {
  return (
    <Panel title={`Lost workers (${count(total)})`} flush>
      <div class="scroll">
        <table data-spare="2 4">
          <thead>
            <tr>
              <th>Worker</th>
              <th>Queues</th>
              <th>Why it ended</th>
              <th class="n">Tasks held</th>
              <th class="n">Last seen</th>
            </tr>
          </thead>
          <tbody>
            {workers.map((w) => (
              <tr key={w.session_id}>
                <Identity of={w} />
                <td class="prose">{whyLost(w)}</td>
                <td class="n">{count(w.running)}</td>
                <td class="n">
                  <When at={w.heartbeat_at} />
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </Panel>
  );
}

const drain = (worker: string, name: string) =>
  ask({
    title: `Drain ${name}?`,
    text: "The worker will stop leasing tasks, finish its running tasks and exit.",
    action: "Drain",
    run: () => post("workers/{worker}:drain", { worker }),
    done: `Draining ${name}`,
  });

const evict = (worker: string, name: string) =>
  ask({
    title: `Evict ${name}?`,
    text: "Use this only for a worker that is dead. Its tasks are requeued immediately, so they may run twice if it is still alive. Started tasks that allow one worker death become dead letters instead.",
    action: "Evict",
    danger: true,
    async run(_, repeated) {
      const response = await post("workers/{worker}:evict", { worker }).catch(unlessRemoved(repeated));
      const dead = response?.dead_letter_ids.length;
      note(dead ? `Evicted ${name}, which left ${plural(dead, "dead letter")}` : `Evicted ${name}`);
    },
  });

function One({ id }: { id: string }) {
  const now = useNow();
  const { data, error } = useGet("workers/{worker}", { worker: id, include_lost: true }, { every: 2000 });
  if (!data)
    return (
      <Unavailable error={error} what="worker" list="workers">
        It has disconnected. A worker that reconnects has a new session.{" "}
        {!/^\d+$/.test(id) && <a href={showTasks({ worker: id })}>Show the tasks that it ran last</a>}
      </Unavailable>
    );
  const w = data.worker;
  const { outcomes } = w;
  const name = w.info?.worker_id || w.session_id;
  return (
    <Page
      above={<a href={href("workers")}>Workers</a>}
      title={
        <>
          {name} <Marks of={w} />
        </>
      }
      actions={
        !w.lost_at && (
          <>
            {!w.draining && (
              <Button needs="DrainWorker" icon={LogOut} onClick={() => drain(w.session_id, name)}>
                Drain
              </Button>
            )}
            <Button needs="EvictWorker" icon={PlugZap} onClick={() => evict(w.session_id, name)}>
              Evict
            </Button>
          </>
        )
      }
    >
      {w.paused_reason && (
        <Finding bad>
          The worker paused leasing <When at={w.paused_since} />: {w.paused_reason}
        </Finding>
      )}
      {w.lost_at && (
        <Finding bad>
          {whyLost(w)}. It was last seen <When at={w.heartbeat_at} />, and its session ended <When at={w.lost_at} />.
        </Finding>
      )}
      <div class="split">
        <div>
          {outcomes?.last_failed_task_id && (
            <Panel title="Last failure" actions={<a href={filterURL("dead-letters", { worker: name })}>Its dead letters</a>}>
              <p class="wrap">
                Task <a href={href(["tasks", outcomes.last_failed_task_id])}>{outcomes.last_failed_task_id}</a> in{" "}
                {outcomes.last_failed_queue}, <When at={outcomes.last_error?.at} />
              </p>
              {outcomes.last_error?.message && <Message summary={outcomes.last_error.message} text={outcomes.last_error.message} />}
            </Panel>
          )}
          <Panel title={w.lost_at ? "Tasks" : `Running tasks (${count(w.running)})`} flush>
            {w.lost_at ? (
              <p class="none">
                It held {plural(w.running, "task")} when it was lost.{" "}
                <a href={showTasks({ worker: name })}>Show the tasks that it ran last</a>
              </p>
            ) : data.tasks.length === 0 ? (
              <p class="none">No tasks are running.</p>
            ) : (
              <div class="scroll">
                <table>
                  <thead>
                    <tr>
                      <th>Task</th>
                      <th>Queue</th>
                      <th>Progress</th>
                      <th class="n">Duration</th>
                    </tr>
                  </thead>
                  <tbody>
                    {data.tasks.map((t) => (
                      <tr key={t.id}>
                        <th scope="row">
                          <a href={href(["tasks", t.id])}>{jobOf(t) || t.id}</a>
                        </th>
                        <td>{t.queue}</td>
                        <td>
                          {t.progress?.at && (
                            <>
                              <progress max={100} value={t.progress.percent} aria-label={`${t.progress.percent} %`} /> {t.progress.message}
                            </>
                          )}
                        </td>
                        <td class="n">{duration(Math.max(0, Math.floor(now - unix(t.started_at))))}</td>
                      </tr>
                    ))}
                  </tbody>
                </table>
              </div>
            )}
          </Panel>
        </div>
        <Panel title="Details">
          <Facts>
            <Fact name="Queues">
              {w.info?.queues.map((q) => (
                <div key={q.queue}>
                  {q.queue.includes("*") ? q.queue : <a href={href(["queues", q.queue])}>{q.queue}</a>}
                  {q.weight > 1 && <span class="faint"> weight {q.weight}</span>}
                  {q.max_running > 0 && <span class="faint"> at most {q.max_running}</span>}
                </div>
              ))}
            </Fact>
            <Fact name="Kinds">{w.info?.kinds.join(", ")}</Fact>
            <Fact name="Pool">{w.info?.pool}</Fact>
            <Fact name="Labels">{Object.keys(w.info?.labels ?? {}).length > 0 && <Labels of={w.info?.labels} />}</Fact>
            <Fact name="Failed attempts">{!w.lost_at && <Failures of={w} />}</Fact>
            <Fact name="Counted since">{outcomes?.since && <When at={outcomes.since} />}</Fact>
            <Fact name="Session">{w.session_id}</Fact>
            <Fact name="Connected">
              <When at={w.opened_at} />
            </Fact>
            <Fact name="Last heartbeat">
              <When at={w.heartbeat_at} />
            </Fact>
          </Facts>
        </Panel>
      </div>
    </Page>
  );
}
