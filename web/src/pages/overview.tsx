import { Layers } from "lucide";
import type { ComponentChildren } from "preact";
import { Charts } from "../activity";
import { brief, compact, count, duration, num } from "../format";
import { useGet } from "../query";
import { QueueMarks } from "../queue-marks";
import { go, href, type Route } from "../route";
import type { GetActivityResponse, Queue } from "../schema";
import { unix, useNow } from "../time";
import { Empty, Page, Panel, Pending, Problem } from "../ui/basics";
import { Command } from "../ui/command";
import { Tabs } from "../ui/tabs";
import { WhatFails } from "./dead-letters";

const spans = [
  { id: "1h", name: "1 h", seconds: 3600 },
  { id: "6h", name: "6 h", seconds: 6 * 3600 },
  { id: "24h", name: "24 h", seconds: 24 * 3600 },
] as const;

export function Overview({ route }: { route: Route }) {
  const span = spans.find((s) => s.id === route.query.get("span")) ?? spans[0];
  const activity = useGet("activity", { seconds: span.seconds }, { every: span.seconds > 3600 ? 60_000 : 10_000 });
  const queues = useGet("queues", { limit: 1000 }, { every: 3000 });
  return (
    <Page
      title="Overview"
      actions={<Tabs label="Time span" of={[...spans]} at={span.id} choose={(id) => go(href("", { span: id === "1h" ? "" : id }), true)} />}
    >
      <Tiles activity={activity.data} queues={queues.data?.queues} />
      {!activity.error || activity.data ? <Charts activity={activity.data} span={span.seconds} /> : <Problem error={activity.error} />}
      <Panel title="Queues" flush actions={<a href={href("queues")}>All queues</a>}>
        {queues.data ? <Busiest queues={queues.data.queues} /> : <Pending error={queues.error} rows={4} />}
      </Panel>
      {queues.data?.queues.some((q) => num(q.dead_letter)) && <WhatFails />}
    </Page>
  );
}

function Tile({
  name,
  value,
  to,
  tone = "",
  children,
}: {
  name: string;
  value: string;
  to: string;
  tone?: string;
  children?: ComponentChildren;
}) {
  return (
    <a class={`tile ${tone}`} href={to}>
      <span>{name}</span>
      <strong>{value}</strong>
      <small>{children ?? "\u00a0"}</small>
    </a>
  );
}

const sum = (values: number[]) => values.reduce((a, b) => a + b, 0);

/** How many steps make a minute. */
const minute = (a: GetActivityResponse) => Math.max(1, Math.round(60 / a.step_seconds));

/** What the last steps say of how things go now: tasks per second. */
function pace(a: GetActivityResponse, list: number[]): number {
  const last = list.slice(-minute(a));
  return last.length ? sum(last) / (last.length * a.step_seconds) : 0;
}

function Tiles({ activity: a, queues }: { activity: GetActivityResponse | undefined; queues: Queue[] | undefined }) {
  const now = useNow();
  if (!queues)
    return (
      <div class="tiles waiting">
        {[0, 1, 2, 3, 4].map((i) => (
          <div class="tile" key={i} />
        ))}
      </div>
    );
  const all = (field: "pending" | "running" | "dead_letter") => sum(queues.map((q) => num(q[field])));
  const pending = all("pending");
  const dead = all("dead_letter");
  const oldest = Math.min(...queues.map((q) => (q.oldest_pending_at ? unix(q.oldest_pending_at) : Infinity)));
  const done = a ? pace(a, a.completed) : 0;
  const came = a ? pace(a, a.enqueued) : 0;
  const failed = a ? sum(a.failed_attempts) : 0;
  const ended = a ? sum(a.ended) : 0;
  const died = a ? sum(a.dead_lettered) : 0;
  const span = a && a.at.length > 1 ? brief(Math.max(60, unix(a.at.at(-1)) - unix(a.at[0]))) : "";
  return (
    <div class="tiles">
      <Tile name="Completed" value={perMinute(done)} to={href("tasks", { state: "completed" })}>
        {perMinute(came)} enqueued
      </Tile>
      <Tile name="Waiting" value={count(pending)} to={href("tasks", { state: "pending" })}>
        {pending === 0
          ? "Nothing waits for a worker"
          : `Oldest ${brief(Math.max(0, Math.floor(now - oldest)))}${a ? ` · ${drain(a)}` : ""}`}
      </Tile>
      <Tile name="Running" value={count(all("running"))} to={href("tasks", { state: "running" })}>
        {a && ended > 0 && `Median ${duration(median(a))}`}
      </Tile>
      <Tile name="Failed attempts" value={count(failed)} to={href("tasks", { where: "retry_count > 0" })}>
        {ended > 0 && `${((100 * failed) / ended).toFixed(failed && failed / ended < 0.1 ? 1 : 0)} % in ${span}`}
      </Tile>
      <Tile name="Dead letters" value={count(dead)} to={href("dead-letters")} tone={dead ? "bad" : ""}>
        {dead === 0 ? "Nothing needs you" : died ? `${count(died)} new in ${span}` : "None of them new"}
      </Tile>
    </div>
  );
}

const perMinute = (perSecond: number) =>
  perSecond >= 100 ? `${compact(Math.round(perSecond))}/s` : `${compact(Math.round(perSecond * 60))}/min`;

function median(a: GetActivityResponse): number {
  for (let i = a.ended.length - 1; i >= 0; i--) if (a.ended[i]) return a.ran_median_seconds[i] ?? 0;
  return 0;
}

/**
 * When the backlog is gone, if things go on as in the last minute. Its length tells that, and not what is enqueued and completed: tasks also
 * fail, or wait for their time.
 */
function drain(a: GetActivityResponse): string {
  if (pace(a, a.started) === 0) return "nothing is taken";
  const last = a.pending.slice(-minute(a) - 1);
  const [before = 0, now = 0] = [last[0], last.at(-1)];
  const noise = 1 + before / 50;
  if (now > before + noise) return "growing";
  if (now >= before - noise) return "steady";
  return `done in ~${brief(Math.max(1, Math.round((now / (before - now)) * (last.length - 1) * a.step_seconds)))}`;
}

/** The queues in which something waits or runs, the fullest first. */
function Busiest({ queues }: { queues: Queue[] }) {
  const now = useNow();
  if (queues.length === 0)
    return (
      <Empty icon={Layers} title="No tasks yet">
        <p>A queue comes into being with its first task. Enqueue one, and run a worker for it:</p>
        <Command text={`rowlock enqueue hello --payload '{"name":"ada"}'`} />
        <Command text="rowlock worker --queues hello --exec 'tr a-z A-Z'" />
      </Empty>
    );
  const load = (q: Queue) => num(q.pending) * 1e3 + num(q.running) + num(q.dead_letter) / 1e3;
  const shown = queues.toSorted((a, b) => load(b) - load(a)).slice(0, 8);
  return (
    <div class="scroll">
      <table data-spare="3 5 7">
        <thead>
          <tr>
            <th>Queue</th>
            <th class="n">Waiting</th>
            <th class="n">Oldest</th>
            <th class="n">Running</th>
            <th class="n">Scheduled</th>
            <th class="n">Dead letters</th>
            <th class="n">Workers</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((q) => (
            <tr key={q.name}>
              <th scope="row">
                <a href={href(["queues", q.name])}>{q.name}</a> <QueueMarks of={q} />
              </th>
              <td class="n">{count(q.pending)}</td>
              <td class="n">{q.oldest_pending_at ? brief(Math.max(0, Math.floor(now - unix(q.oldest_pending_at)))) : "–"}</td>
              <td class="n">{count(q.running)}</td>
              <td class="n">{count(q.scheduled)}</td>
              <td class="n">{num(q.dead_letter) ? <a href={href("dead-letters", { queue: q.name })}>{count(q.dead_letter)}</a> : "0"}</td>
              <td class="n">{q.workers}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
