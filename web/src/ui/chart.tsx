import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { duration } from "../format";
import { hour } from "../time";
import "./chart.css";

export interface Line {
  name: string;
  color: string; // of the style sheet: --blue
  values: (number | null)[];
  area?: boolean;
}

interface Props {
  title: string;
  at: number[]; // seconds since 1970
  lines: Line[];
  format: (value: number) => string;
  step: number; // seconds between two values
  span: number; // seconds that are shown, if there are values for them
  whole?: boolean; // there are no halves of what is counted
}

const dark = matchMedia("(prefers-color-scheme: dark)");

function useDark(): boolean {
  const [is, set] = useState(dark.matches);
  useEffect(() => {
    const changed = () => set(dark.matches);
    dark.addEventListener("change", changed);
    return () => dark.removeEventListener("change", changed);
  }, []);
  return is;
}

const height = 148;

/** How far the times on the axis may be apart, in seconds. */
const times = [1, 2, 5, 10, 15, 30, 60, 120, 180, 240, 360].map((minutes) => minutes * 60);
const counts = Array.from({ length: 12 }, (_, i) => [1, 2, 5].map((n) => n * 10 ** i)).flat();

/** A value between two gaps has no line: it is a dot. */
const alone: uPlot.Series.Points.Filter = (u, series) => {
  const values = u.data[series] ?? [];
  const dots = [];
  for (let i = 0; i < values.length; i++) if (values[i] != null && values[i - 1] == null && values[i + 1] == null) dots.push(i);
  return dots.length ? dots : null;
};

/** A chart over time. Its legend has the values under the pointer, else the last ones. */
export function Chart({ title, at, lines, format, step, span, whole }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [hovered, hover] = useState<number | null>(null);
  const isDark = useDark();
  const shape = lines.map((l) => l.name).join();
  const data = useMemo(() => [at, ...lines.map((l) => l.values)] as uPlot.AlignedData, [at, lines]);
  const latest = useRef(format);
  latest.current = format;
  const until = at.at(-1) ?? Date.now() / 1000;
  const window = useRef<[number, number]>([0, 0]);
  window.current = [Math.max(until - span, Math.min(at[0] ?? until, until - 180)), until];

  useEffect(() => {
    const parent = box.current;
    if (!parent) return;
    const style = getComputedStyle(parent);
    // A canvas knows no variables: the browser works them out.
    const color = (name: string, opacity = 1) => {
      parent.style.color = `rgb(from var(${name}) r g b / ${opacity})`;
      return style.color;
    };
    const grid = { stroke: color("--line"), width: 1 };
    const axis = { stroke: color("--faint"), font: `11px ${style.fontFamily}`, ticks: { show: false }, grid };
    const made = new uPlot(
      {
        width: parent.clientWidth || 300,
        height,
        padding: [8, 16, 0, 0], // the last time is written beyond the last value
        legend: { show: false },
        cursor: { y: false, sync: { key: "overview" }, drag: { x: false, y: false }, points: { size: 7 } },
        scales: { x: { range: () => window.current }, y: { range: (_u, _min, max) => [0, max > 0 ? max * 1.08 : 1] } },
        axes: [
          { ...axis, grid: { show: false }, size: 24, space: 70, incrs: times, values: (_u, splits) => splits.map((s) => hour(s)) },
          { ...axis, size: 52, space: 34, ...(whole && { incrs: counts }), values: (_u, splits) => splits.map((v) => latest.current(v)) },
        ],
        series: [
          {},
          ...lines.map((l) => ({
            label: l.name,
            stroke: color(l.color),
            width: 1.5,
            points: { show: false, size: 4, fill: color(l.color), filter: alone },
            ...(l.area && { fill: color(l.color, 0.13) }),
          })),
        ],
        hooks: { setCursor: [(u) => hover(u.cursor.idx ?? null)] },
      },
      data,
      parent,
    );
    plot.current = made;
    const resized = new ResizeObserver(() => made.setSize({ width: parent.clientWidth, height }));
    resized.observe(parent);
    return () => {
      resized.disconnect();
      made.destroy();
    };
  }, [shape, isDark]);

  useEffect(() => plot.current?.setData(data), [data]);

  const index = hovered !== null && hovered < at.length ? hovered : at.length - 1;
  const shown = (l: Line) => {
    const value = l.values[index];
    return value === null || value === undefined ? "–" : format(value);
  };
  return (
    <figure class="chart">
      <figcaption>
        <h2>{title}</h2>
        <ul>
          {lines.map((l) => (
            <li key={l.name} class={`key${l.color}`}>
              <i />
              {l.name} <b>{shown(l)}</b>
            </li>
          ))}
          {hovered !== null && at[index] !== undefined && <li class="faint">{hour(at[index])}</li>}
        </ul>
      </figcaption>
      <div ref={box} class={`plot ${at.length ? "" : "bare"}`} aria-hidden="true" />
      {at.length === 0 && <p class="soon">The first values come within {duration(step * 2)}.</p>}
    </figure>
  );
}
