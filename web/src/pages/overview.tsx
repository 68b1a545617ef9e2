import { Layers } from "lucide";
import type { ComponentChildren } from "preact";
import { Charts } from "../activity/charts";
import { tasksInRange, useActivity, useLastMinute } from "../activity/data";
import { NotableKinds } from "../activity/groups";
import type { Range } from "../activity/range";
import { RangeTabs, useRange } from "../activity/range-tabs";
import { backlogTrend, rate, sum } from "../activity/series";
import { brief, count, duration, formatRates, num } from "../format";
import { HealthPanel } from "../health/panel";
import { useGet } from "../query";
import { DeadLetterCount } from "../queue/dead-letter-queue";
import { byHealth, QueueMarks } from "../queue-marks";
import { useQuotas } from "../quota/limits";
import { QuotaMark } from "../quota/marks";
import { href } from "../route";
import type { GetActivityResponse, Queue } from "../schema";
import { unix, useNow } from "../time";
import { Empty, Page, Panel, Pending } from "../ui/basics";
import { Command } from "../ui/command";
import { WhatFails } from "./dead-letters";
import "./overview.css";

export function Overview() {
  const range = useRange();
  const activity = useActivity(range, {});
  const { data, error } = useGet("queues", { limit: 1000 }, { every: 3000 });
  const queues = data?.queues;
  if (!queues)
    return (
      <Page title="Overview">
        <Pending error={error} />
      </Page>
    );
  const complete = !data.next_cursor;
  const health = <HealthPanel queues={queues} complete={complete} />;
  if (queues.length === 0)
    return (
      <Page title="Overview">
        {health}
        <FirstSteps />
      </Page>
    );
  return (
    <Page title="Overview" actions={<RangeTabs range={range} />}>
      <Tiles activity={activity.data} range={range} queues={queues} complete={complete} />
      {health}
      <div class="trouble">
        {(!complete || queues.some((q) => num(q.dead_letter))) && <WhatFails />}
        <NotableKinds range={range} />
      </div>
      <Charts activity={activity} range={range} subject={{}} />
      <Panel title="Queues" flush actions={<a href={href("queues")}>All queues</a>}>
        <BusiestQueues queues={queues} />
        {!complete && <p class="none">The busiest of the first {count(queues.length)} queues by name.</p>}
      </Panel>
    </Page>
  );
}

function FirstSteps() {
  return (
    <Panel>
      <Empty icon={Layers} title="No tasks yet">
        <p>A queue is created with its first task. Enqueue a task, and run a worker for it:</p>
        <Command text={`rowlock enqueue hello --payload '{"name":"ada"}'`} />
        <Command text="rowlock worker --queues hello --exec 'tr a-z A-Z'" />
      </Empty>
    </Panel>
  );
}

function Tile(props: { name: string; value: string; to: string; bad?: boolean; children?: ComponentChildren }) {
  return (
    <a class={`tile ${props.bad ? "bad" : ""}`} href={props.to}>
      <span>{props.name}</span>
      <strong>{props.value}</strong>
      <small>{props.children || "\u00a0"}</small>
    </a>
  );
}

/** The failures in the range, and the period that they cover, which is shorter if the range has gaps. */
function failuresOf(activity: GetActivityResponse | undefined, range: Range) {
  if (!activity?.total || activity.at.length === 0) return undefined;
  const { failed_attempts, dead_lettered, ended } = activity.total;
  const observed = sum(activity.observed_seconds);
  const complete = observed > 0.99 * (range.to - range.from);
  const partial = activity.truncated.includes(true);
  const amount = (n: string) => (partial ? (num(n) ? `≥ ${count(n)}` : "–") : count(n));
  const share = Math.min(num(failed_attempts) / num(ended), 1); // a step can fail several times in one attempt of its task
  return {
    failed: amount(failed_attempts),
    died: amount(dead_lettered),
    share: num(ended) > 0 ? `${(100 * share).toFixed(share > 0 && share < 0.1 ? 1 : 0)}% ` : "",
    period: range.id === "night" ? "last night" : `in ${complete ? range.name : brief(observed)}`,
  };
}

interface TilesProps {
  activity: GetActivityResponse | undefined;
  range: Range;
  queues: Queue[];
  /** False if there are more queues than one request returns. Their sums are then lower bounds. */
  complete: boolean;
}

function Tiles({ activity, range, queues, complete }: TilesProps) {
  const now = useNow();
  const recent = useLastMinute().data;
  const total = (field: "pending" | "running" | "dead_letter") => sum(queues.map((q) => num(q[field])));
  const amount = (n: number) => (complete ? count(n) : `≥ ${count(n)}`);
  const oldest = Math.min(...queues.map((q) => (q.oldest_pending_at ? unix(q.oldest_pending_at) : now)));
  const stalled = queues.some((q) => num(q.pending) > 0 && (q.paused || !q.workers || q.health?.unhealthy));
  const trend = recent && backlogTrend(recent, stalled);
  const backlog = [`Oldest ${brief(Math.floor(Math.max(0, now - oldest)))}`, trend].filter(Boolean).join(" · ");
  const aboutAll = total("pending") === 0 ? "No backlog" : backlog;
  const failures = failuresOf(activity, range);
  const [completed = "–", enqueued] = formatRates([recent && rate(recent, recent.completed), recent && rate(recent, recent.enqueued)]);
  return (
    <div class="tiles">
      <Tile name="Completed" value={completed} to={href("tasks", { state: "completed" })}>
        {enqueued} enqueued
      </Tile>
      <Tile name="Pending" value={amount(total("pending"))} to={href("tasks", { state: "pending" })}>
        {complete ? aboutAll : `In the first ${count(queues.length)} queues`}
      </Tile>
      <Tile name="Running" value={amount(total("running"))} to={href("tasks", { state: "running" })}>
        {recent?.total && num(recent.total.ended) > 0 && `Median ${duration(recent.total.ran_median_seconds)}`}
      </Tile>
      <Tile name="Failed attempts" value={failures?.failed ?? "–"} to={tasksInRange("failed", {}, range)}>
        {failures && failures.share + failures.period}
      </Tile>
      <Tile name="Dead letters" value={amount(total("dead_letter"))} to={href("dead-letters")} bad={total("dead_letter") > 0}>
        {failures && `${failures.died} new ${failures.period}`}
      </Tile>
    </div>
  );
}

function BusiestQueues({ queues }: { queues: Queue[] }) {
  const now = useNow();
  const quotas = useQuotas().data?.quotas;
  const load = (q: Queue) => num(q.pending) * 1e3 + num(q.running) + num(q.dead_letter) / 1e3;
  const shown = queues.toSorted((a, b) => byHealth(a, b) || load(b) - load(a)).slice(0, 8);
  return (
    <div class="scroll">
      <table data-spare="3 5 7">
        <thead>
          <tr>
            <th>Queue</th>
            <th class="n">Pending</th>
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
                <a href={href(["queues", q.name])}>{q.name}</a> <QueueMarks of={q} /> <QuotaMark queue={q.name} quotas={quotas} />
              </th>
              <td class="n">{count(q.pending)}</td>
              <td class="n">{q.oldest_pending_at ? brief(Math.max(0, Math.floor(now - unix(q.oldest_pending_at)))) : "–"}</td>
              <td class="n">{count(q.running)}</td>
              <td class="n">{count(q.scheduled)}</td>
              <td class="n">
                <DeadLetterCount of={q} />
              </td>
              <td class="n">{q.workers}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
