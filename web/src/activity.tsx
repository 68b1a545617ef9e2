// The charts of what the members have seen happen.

import { useMemo } from "preact/hooks";
import { brief, compact } from "./format";
import { useGet } from "./query";
import type { GetActivityResponse } from "./schema";
import { unix } from "./time";
import { Problem } from "./ui/basics";
import { Chart, type Line } from "./ui/chart";

/** Makes lines of an answer, with a gap where the member didn't run. */
function useLines(a: GetActivityResponse | undefined) {
  return useMemo(() => {
    if (!a) return undefined;
    const at: number[] = [];
    const index: number[] = []; // of the step; -1: a gap
    a.at.forEach((text, i) => {
      const t = unix(text);
      const before = at.at(-1);
      if (before !== undefined && t - before > 2.5 * a.step_seconds) {
        at.push(before + a.step_seconds);
        index.push(-1);
      }
      at.push(t);
      index.push(i);
    });
    const pick = (values: number[], only?: number[], scale = 1) =>
      index.map((i) => (i < 0 || (only && !only[i]) ? null : (values[i] ?? 0) * scale));
    const fast = Math.max(...a.completed, ...a.enqueued, 0) / a.step_seconds >= 100;
    const scale = (fast ? 1 : 60) / a.step_seconds;
    const line = (name: string, color: string, values: (number | null)[], area = false): Line => ({ name, color, values, area });
    return {
      at,
      unit: fast ? "per second" : "per minute",
      throughput: [
        line("Completed", "--green", pick(a.completed, undefined, scale), true),
        line("Enqueued", "--blue", pick(a.enqueued, undefined, scale)),
      ],
      failures: [line("Failed attempts", "--amber", pick(a.failed_attempts), true), line("Dead letters", "--red", pick(a.dead_lettered))],
      ofQueue: [line("Failed attempts", "--amber", pick(a.failed_attempts), true), line("Dead letters now", "--red", pick(a.dead_letter))],
      backlog: [line("Waiting", "--amber", pick(a.pending), true), line("Running", "--blue", pick(a.running))],
      waited: [
        line("Median", "--accent", pick(a.waited_median_seconds, a.started)),
        line("95 %", "--violet", pick(a.waited_p95_seconds, a.started)),
      ],
      ran: [line("Median", "--accent", pick(a.ran_median_seconds, a.ended)), line("95 %", "--violet", pick(a.ran_p95_seconds, a.ended))],
    };
  }, [a]);
}

/** Those of all queues. */
export function Charts({ activity, span }: { activity: GetActivityResponse | undefined; span: number }) {
  const lines = useLines(activity);
  const step = activity?.step_seconds ?? 10;
  if (!lines)
    return (
      <div class="charts waiting">
        {[0, 1, 2, 3, 4].map((i) => (
          <div class="chart" key={i} />
        ))}
      </div>
    );
  const common = { at: lines.at, step, span };
  return (
    <div class="charts">
      <Chart {...common} title={`Throughput ${lines.unit}`} lines={lines.throughput} format={compact} />
      <Chart {...common} whole title="Backlog" lines={lines.backlog} format={compact} />
      <Chart {...common} title="Waited for a worker" lines={lines.waited} format={brief} />
      <Chart {...common} title="Took to run" lines={lines.ran} format={brief} />
      <Chart {...common} whole title="Failures" lines={lines.failures} format={compact} />
    </div>
  );
}

const hours = 6;

/** Those of a queue, of which the members know less. */
export function QueueCharts({ queue }: { queue: string }) {
  const { data, error } = useGet("activity", { queue, seconds: hours * 3600 }, { every: 60_000 });
  const lines = useLines(data);
  if (error && !data) return <Problem error={error} />;
  if (!lines)
    return (
      <div class="charts three waiting">
        {[0, 1, 2].map((i) => (
          <div class="chart" key={i} />
        ))}
      </div>
    );
  const common = { at: lines.at, step: data?.step_seconds ?? 60, span: hours * 3600 };
  return (
    <div class="charts three">
      <Chart {...common} title={`Throughput ${lines.unit}`} lines={lines.throughput} format={compact} />
      <Chart {...common} whole title="Backlog" lines={lines.backlog} format={compact} />
      <Chart {...common} whole title="Failures" lines={lines.ofQueue} format={compact} />
    </div>
  );
}
