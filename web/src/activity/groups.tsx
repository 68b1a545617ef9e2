// Activity by kind or by queue.

import { useMemo } from "preact/hooks";
import { count, duration, num, plural } from "../format";
import { href } from "../route";
import type { ActivityGroup, GetActivityResponse } from "../schema";
import { day, hour, unix } from "../time";
import { Panel, Pending, Tag } from "../ui/basics";
import { Sparkline } from "../ui/sparkline";
import { type Grouping, type Subject, tasksIn, tasksInRange, useActivity } from "./data";
import { type Range, spanParameter } from "./range";
import { Timeline } from "./series";
import { findSlowdown, type Slowdown } from "./slowdown";
import "./groups.css";

interface Entry {
  group: ActivityGroup;
  name: string;
  /** Undefined for a group that the task list cannot select. */
  subject: Subject | undefined;
  page: string | undefined;
  slowdown: (Slowdown & { from: number; to: number }) | undefined;
}

const factor = ({ slowdown }: Entry) => (slowdown ? slowdown.during / slowdown.before : 0);
const failures = ({ group }: Entry) => num(group.total?.failed_attempts) + num(group.total?.dead_lettered);

/** The groups that slowed down come first. The server orders the rest by failures. */
function entriesOf(a: GetActivityResponse, by: Grouping, within: Subject, span: string): Entry[] {
  const entries = a.groups.map((group): Entry => {
    const found = group.other ? undefined : findSlowdown(group);
    const named = group.name !== "";
    return {
      group,
      name: group.other ? `Other ${by}s` : group.name || "No kind",
      subject: named ? { ...within, [by]: group.name } : undefined,
      page: named ? href([`${by}s`, group.name], { span, queue: within.queue }) : undefined,
      slowdown: found && { ...found, from: unix(a.at[found.first]) - a.step_seconds, to: unix(a.at[found.last]) },
    };
  });
  return entries.sort((x, y) => factor(y) - factor(x));
}

function useEntries(range: Range, subject: Subject, by: Grouping) {
  const { data, error } = useActivity(range, subject, by);
  const entries = useMemo(
    () => data && entriesOf(data, by, subject, spanParameter(range.id)),
    [data, by, subject.queue, subject.kind, range.id],
  );
  return { data, error, entries };
}

function Name({ of }: { of: Entry }) {
  return of.page ? <a href={of.page}>{of.name}</a> : <span class="faint">{of.name}</span>;
}

/** Links to the slowest tasks of the slowdown. */
function Slower({ of, range }: { of: Entry; range: Range }) {
  const s = of.slowdown;
  if (!s) return null;
  const time = (at: number) => (range.to - range.from > 86400 ? `${day(at)} ${hour(at)}` : hour(at));
  const text = `${count(Math.round(factor(of)))}× slower ${s.ongoing ? `since ${time(s.from)}` : `${time(s.from)} to ${time(s.to)}`}`;
  const tag = <Tag tone="warn">{text}</Tag>;
  return (
    <span class="slower">
      {of.subject ? <a href={tasksIn("slowest", of.subject, s.from, s.ongoing && range.live ? undefined : s.to)}>{tag}</a> : tag}
      <span class="faint">
        {duration(s.before)} → {duration(s.during)}
      </span>
    </span>
  );
}

export function GroupTable({ range, subject, by, filter = "" }: { range: Range; subject: Subject; by: Grouping; filter?: string }) {
  const { data, error, entries } = useEntries(range, subject, by);
  if (!data || !entries) return <Pending error={error} rows={3} />;
  const shown = entries.filter((e) => e.name.toLowerCase().includes(filter.toLowerCase()));
  if (shown.length === 0) return <p class="no-groups">{entries.length ? `No ${by} matches.` : quiet(data, "No activity")}</p>;
  const timeline = new Timeline(data);
  return (
    <div class="scroll">
      <table class="stacked groups">
        <thead>
          <tr>
            <th>{by === "kind" ? "Kind" : "Queue"}</th>
            <th class="n">Completed</th>
            <th class="n">Failed attempts</th>
            <th class="n">New dead letters</th>
            <th class="n">Median</th>
            <th class="n">95th percentile</th>
            <th>Run time trend</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((entry) => (
            <Row key={`${entry.group.other} ${entry.group.name}`} entry={entry} range={range} timeline={timeline} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Row({ entry, range, timeline }: { entry: Entry; range: Range; timeline: Timeline }) {
  const { group, subject } = entry;
  const { total } = group;
  const tasks = (n: string | undefined, what: Parameters<typeof tasksInRange>[0]) =>
    subject && num(n) ? <a href={tasksInRange(what, subject, range)}>{count(n)}</a> : count(n);
  const ran = (seconds = 0) => (num(total?.ended) ? duration(seconds) : "–");
  return (
    <tr>
      <th scope="row">
        <Name of={entry} /> <Slower of={entry} range={range} />
      </th>
      <td class="n" data-is="Completed">
        {tasks(total?.completed, "completed")}
      </td>
      <td class={`n ${num(total?.failed_attempts) ? "failing" : ""}`} data-is="Failed attempts">
        {tasks(total?.failed_attempts, "failed")}
      </td>
      <td class={`n ${num(total?.dead_lettered) ? "failing" : ""}`} data-is="New dead letters">
        {tasks(total?.dead_lettered, "dead")}
      </td>
      <td class="n" data-is="Median">
        {ran(total?.ran_median_seconds)}
      </td>
      <td class="n" data-is="95th percentile">
        {ran(total?.ran_p95_seconds)}
      </td>
      <td class="spare">
        <Sparkline at={timeline.at} values={timeline.durations(group.ran_median_seconds, group.ended)} />
      </td>
    </tr>
  );
}

/** Claims that nothing happened only as far as it is known. */
function quiet(a: GetActivityResponse, text: string): string {
  if (a.at.length === 0) return "No data was recorded in this range.";
  return a.truncated.includes(true) ? `${text} among the recorded kinds.` : `${text} recorded in this range.`;
}

const mostNotable = 5;

/** The kinds that failed or slowed down. */
export function NotableKinds({ range }: { range: Range }) {
  const { data, error, entries } = useEntries(range, {}, "kind");
  const failing = entries?.filter((e) => !e.slowdown && failures(e) > 0) ?? [];
  const slower = entries?.filter((e) => e.slowdown).slice(0, Math.max(2, mostNotable - failing.length)) ?? [];
  const notable = [...slower, ...failing].slice(0, mostNotable);
  const links = (
    <div class="actions">
      <a href={href("kinds", { span: "night" })}>What failed last night</a>
      <a href={href("kinds", { span: spanParameter(range.id) })}>All kinds</a>
    </div>
  );
  return (
    <Panel title="Failing or slower" flush actions={links}>
      {!data && <Pending error={error} rows={1} />}
      {data && notable.length === 0 && <p class="no-groups">{quiet(data, "No failures or slowdowns")}</p>}
      {notable.length > 0 && (
        <ul class="notable">
          {notable.map((entry) => (
            <li key={`${entry.group.other} ${entry.group.name}`}>
              <Name of={entry} />
              <Slower of={entry} range={range} />
              <Failures of={entry} range={range} />
            </li>
          ))}
        </ul>
      )}
    </Panel>
  );
}

function Failures({ of, range }: { of: Entry; range: Range }) {
  if (!of.group.total || failures(of) === 0) return null;
  const { failed_attempts, dead_lettered } = of.group.total;
  const attempts = num(failed_attempts) > 0;
  const text = attempts ? plural(failed_attempts, "failed attempt") : plural(dead_lettered, "dead letter");
  return (
    <span class="failing">{of.subject ? <a href={tasksInRange(attempts ? "failed" : "dead", of.subject, range)}>{text}</a> : text}</span>
  );
}
