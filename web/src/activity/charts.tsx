import { useMemo } from "preact/hooks";
import type { Loaded } from "../query";
import type { GetActivityResponse } from "../schema";
import { Problem } from "../ui/basics";
import { Chart, type ChartSpec } from "../ui/chart";
import { type Subject, tasksIn, tasksStartedIn } from "./data";
import type { Range } from "./range";
import { Timeline } from "./series";
import "./charts.css";

function chartsOf(a: GetActivityResponse, timeline: Timeline, subject: Subject): ChartSpec[] {
  const tasks = (what: Parameters<typeof tasksIn>[0], i: number, earlier = 0) => {
    const end = timeline.at[i] ?? 0;
    return tasksIn(what, subject, end - a.step_seconds - earlier, end);
  };
  const perSecond = Math.max(...a.completed, ...a.enqueued, 0) / a.step_seconds >= 100;
  const rates = (list: number[]) => timeline.rates(list, perSecond ? 1 : 60);
  const [failed, dead] = [timeline.values(a.failed_attempts), timeline.values(a.dead_lettered)];
  const [completed, waited] = [rates(a.completed), timeline.durations(a.waited_p95_seconds, a.started)];
  const oldest = timeline.backlog(a.oldest_pending_seconds);
  const throughput: ChartSpec = {
    title: `Throughput per ${perSecond ? "second" : "minute"}`,
    unit: "rate",
    lines: [
      { name: "Completed", color: "--green", values: completed, shape: "area" },
      { name: "Enqueued", color: "--blue", values: rates(a.enqueued) },
    ],
    link: (i, line) => tasks(line === 0 ? "completed" : "enqueued", i),
  };
  const failures: ChartSpec = {
    title: "Failures",
    unit: "count",
    lines: [
      { name: "Failed attempts", color: "--orange", values: failed, shape: "area" },
      { name: "New dead letters", color: "--red", values: dead, shape: "bars" },
    ],
    link: (i, line) => tasks(line === 0 ? "failed" : "dead", i),
  };
  const backlog: ChartSpec = {
    title: "Backlog",
    unit: "count",
    lines: [
      { name: "Pending", color: "--amber", values: timeline.backlog(a.pending), shape: "area" },
      { name: "Running", color: "--blue", values: timeline.backlog(a.running) },
    ],
    link: (i) => tasks("enqueued", i, oldest[i] ?? 0),
  };
  const wait: ChartSpec = {
    title: "Wait time",
    unit: "seconds",
    lines: [
      { name: "Median", color: "--accent", values: timeline.durations(a.waited_median_seconds, a.started) },
      { name: "95th percentile", color: "--violet", values: waited },
    ],
    link: (i) => tasksStartedIn(subject, (timeline.at[i] ?? 0) - a.step_seconds, timeline.at[i] ?? 0),
  };
  const run: ChartSpec = {
    title: "Run time",
    unit: "seconds",
    lines: [
      { name: "Median", color: "--accent", values: timeline.durations(a.ran_median_seconds, a.ended) },
      { name: "95th percentile", color: "--violet", values: timeline.durations(a.ran_p95_seconds, a.ended) },
    ],
    link: (i) => tasks(completed[i] === 0 ? "failed" : "slowest", i),
  };
  return [throughput, failures, ...(subject.kind === undefined ? [backlog] : []), wait, run];
}

export function Charts({ activity, range, subject }: { activity: Loaded<GetActivityResponse>; range: Range; subject: Subject }) {
  const { data, error } = activity;
  const shown = useMemo(() => {
    if (!data) return undefined;
    const timeline = new Timeline(data);
    return { at: timeline.at, charts: chartsOf(data, timeline, subject) };
  }, [data, subject.queue, subject.kind]);
  if (!data || !shown) {
    if (error) return <Problem error={error} />;
    return (
      <div class="charts waiting">
        {[0, 1, 2, 3, 4].map((i) => (
          <div class="chart" key={i} />
        ))}
      </div>
    );
  }
  return (
    <>
      <div class="charts">
        {shown.charts.map((spec) => (
          <Chart key={spec.lines[0]?.name + spec.title} {...spec} at={shown.at} step={data.step_seconds} from={range.from} to={range.to} />
        ))}
      </div>
      <Truncated activity={data} />
    </>
  );
}

function Truncated({ activity }: { activity: GetActivityResponse }) {
  if (!activity.truncated.includes(true)) return null;
  return <p class="truncated faint">Some values may be too low: at times there were too many queues or kinds to record each one.</p>;
}
