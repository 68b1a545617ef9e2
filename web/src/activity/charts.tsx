import { useMemo } from "preact/hooks";
import type { Loaded } from "../query";
import type { GetActivityResponse } from "../schema";
import { Problem } from "../ui/basics";
import { Chart } from "../ui/chart";
import { chartsOf } from "./chart-specs";
import type { Subject } from "./data";
import type { Range } from "./range";
import { Timeline } from "./series";
import "./charts.css";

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
