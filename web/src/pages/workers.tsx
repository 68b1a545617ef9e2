import { Cpu, LogOut, PlugZap } from "lucide";
import { hidesWorkers } from "../access";
import { post } from "../api";
import { count, duration } from "../format";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { Worker } from "../schema";
import { unix, useNow } from "../time";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, Tag, When } from "../ui/basics";
import { Command } from "../ui/command";
import { ask } from "../ui/dialog";
import { Unavailable } from "../ui/unavailable";

export function Workers({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <One id={id} /> : <All />;
}

function Marks({ of: w }: { of: Worker }) {
  return (
    <>
      {w.draining && <Tag tone="warn">Draining</Tag>} {w.silent_since && <Tag tone="bad">Unresponsive</Tag>}
    </>
  );
}

const queuesOf = (w: Worker) => w.info?.queues.map((q) => q.queue).join(", ") ?? "";

const hidden = "Workers that also serve queues outside your access are hidden. A queue's page counts all of its workers.";

function All() {
  const { data, error } = useGet("workers", {}, { every: 3000 });
  return (
    <Page title="Workers">
      {!data ? (
        <Pending error={error} />
      ) : data.workers.length === 0 && hidesWorkers() ? (
        <Empty icon={Cpu} title="No workers are visible">
          <p>{hidden}</p>
        </Empty>
      ) : data.workers.length === 0 ? (
        <Empty icon={Cpu} title="No workers are connected">
          <p>A worker runs tasks by starting a program, requesting a URL or calling a handler in your code.</p>
          <Command text="rowlock worker --queues hello --exec 'tr a-z A-Z'" />
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table data-spare="2 4">
              <thead>
                <tr>
                  <th>Worker</th>
                  <th>Queues</th>
                  <th class="n">Running</th>
                  <th class="n">Connected</th>
                  <th class="n">Last heartbeat</th>
                </tr>
              </thead>
              <tbody>
                {data.workers.map((w) => (
                  <tr key={w.session_id}>
                    <th scope="row">
                      <a href={href(["workers", w.session_id])}>{w.info?.worker_id || w.session_id}</a> <Marks of={w} />
                    </th>
                    <td class="long">{queuesOf(w)}</td>
                    <td class="n">{count(w.running)}</td>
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
          {hidesWorkers() && <p class="none">{hidden}</p>}
        </Panel>
      )}
    </Page>
  );
}

function One({ id }: { id: string }) {
  const now = useNow();
  const { data, error } = useGet("workers/{worker}", { worker: id }, { every: 2000 });
  if (!data)
    return (
      <Unavailable error={error} what="worker" list="workers">
        It has disconnected. A worker that reconnects has a new session.
      </Unavailable>
    );
  const w = data.worker;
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
        <>
          {!w.draining && (
            <Button
              needs="DrainWorker"
              icon={LogOut}
              onClick={() =>
                ask({
                  title: `Drain ${name}?`,
                  text: "The worker will stop leasing tasks, finish its running tasks and exit.",
                  action: "Drain",
                  run: () => post("workers/{worker}:drain", { worker: id }),
                  done: `Draining ${name}`,
                })
              }
            >
              Drain
            </Button>
          )}
          <Button
            needs="EvictWorker"
            icon={PlugZap}
            onClick={() =>
              ask({
                title: `Evict ${name}?`,
                text: "Use this only for a worker that is dead. Its tasks are requeued immediately, so they may run twice if it is still alive.",
                action: "Evict",
                danger: true,
                run: () => post("workers/{worker}:evict", { worker: id }),
                done: `Evicted ${name}`,
              })
            }
          >
            Evict
          </Button>
        </>
      }
    >
      <div class="split">
        <Panel title={`Running tasks (${count(w.running)})`} flush>
          {data.tasks.length === 0 ? (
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
                        <a href={href(["tasks", t.id])}>{t.kind || t.id}</a>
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
            <Fact name="Labels">
              {Object.entries(w.info?.labels ?? {}).map(([k, v]) => (
                <Tag key={k}>{`${k}=${v}`}</Tag>
              ))}
            </Fact>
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
