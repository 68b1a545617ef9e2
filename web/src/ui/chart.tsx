import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { duration } from "../format";
import { go } from "../route";
import { day, dayTime, displayZone, hour } from "../time";
import { findPeak, type Peak, timeTicks, units } from "./chart-scale";
import "./chart.css";

export interface Line {
  name: string;
  /** A CSS variable, such as --blue. */
  color: string;
  values: (number | null)[];
  /** The value of the whole range; null if it is unknown. */
  summary: number | null;
  shape?: "area" | "bars";
}

export interface ChartSpec {
  title: string;
  unit: keyof typeof units;
  lines: Line[];
  /** What the summaries of the lines are, such as "Total". */
  summary: string;
  /** The URL that a click on a value opens. */
  link: (index: number, line: number) => string;
}

/** Times are in seconds since 1970. */
interface Props extends ChartSpec {
  /** The start of each step. */
  at: number[];
  step: number;
  /** The visible period. The time before the first step is left out. */
  from: number;
  to: number;
}

const dark = matchMedia("(prefers-color-scheme: dark)");

function useDark(): boolean {
  const [isDark, setDark] = useState(dark.matches);
  useEffect(() => {
    const update = () => setDark(dark.matches);
    dark.addEventListener("change", update);
    return () => dark.removeEventListener("change", update);
  }, []);
  return isDark;
}

const height = 148;
/** The pointer selects the highest value within this many pixels, because a step may be narrower than one. */
const reach = 6;

/** A value between two gaps has no line, so it is drawn as a dot. */
const isolatedPoints: uPlot.Series.Points.Filter = (u, series) => {
  const values = u.data[series] ?? [];
  const dots = [];
  for (let i = 0; i < values.length; i++) if (values[i] != null && values[i - 1] == null && values[i + 1] == null) dots.push(i);
  return dots.length ? dots : null;
};

const peakNear = (u: uPlot, lines: Line[], x: number) => findPeak(lines, u.posToIdx(x - reach), u.posToIdx(x + reach));

function visiblePeriod({ at, from, to }: Props): [number, number] {
  const end = Math.max(to, at.at(-1) ?? 0);
  return [Math.min(at[0] ?? end, Math.max(from, end - 180)), end];
}

function plotOptions(parent: HTMLElement, props: { current: Props }, hover: (index: number | null) => void): uPlot.Options {
  const style = getComputedStyle(parent);
  // A canvas cannot use CSS variables, so the browser resolves them on the parent.
  const color = (name: string, opacity = 1) => {
    parent.style.color = `rgb(from var(${name}) r g b / ${opacity})`;
    return style.color;
  };
  const grid = { stroke: color("--line"), width: 1 };
  const axis = { stroke: color("--faint"), font: `11px ${style.fontFamily}`, ticks: { show: false }, grid };
  const unit = units[props.current.unit];
  const timeLabel = (at: number, interval: number) => (interval >= 86400 || hour(at) === "00:00" ? day(at) : hour(at));
  return {
    width: parent.clientWidth || 300,
    height,
    padding: [8, 16, 0, 0], // the last label extends beyond the last value
    legend: { show: false },
    tzDate: (at) => uPlot.tzDate(new Date(at * 1000), displayZone()),
    cursor: {
      y: false,
      sync: { key: "charts" },
      drag: { x: false, y: false },
      points: { size: 7 },
      dataIdx: (u, _series, nearest) => peakNear(u, props.current.lines, u.cursor.left ?? 0)?.index ?? nearest,
    },
    scales: {
      x: { range: () => visiblePeriod(props.current) },
      y: { range: (_u, _min, max) => [0, Math.max((max ?? 0) * 1.08, unit.least)] },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        size: 24,
        space: 60,
        incrs: timeTicks,
        values: (_u, splits, _axis, _space, interval) => splits.map((at) => timeLabel(at, interval)),
      },
      {
        ...axis,
        size: props.current.unit === "seconds" ? 68 : 52,
        space: 28,
        incrs: unit.ticks,
        values: (_u, splits) => splits.map((v) => (v ? unit.format(v) : "0")),
      },
    ],
    series: [
      {},
      ...props.current.lines.map((l): uPlot.Series => {
        const stroke = color(l.color);
        if (l.shape === "bars") {
          const paths = uPlot.paths.bars?.({ size: [0.5, 6, 2] });
          return { stroke, fill: stroke, width: 0, points: { show: false }, ...(paths && { paths }) };
        }
        const points = { show: false, size: 4, fill: stroke, filter: isolatedPoints };
        return { stroke, width: 1.5, points, ...(l.shape === "area" && { fill: color(l.color, 0.13) }) };
      }),
    ],
    hooks: { setCursor: [(u) => hover(u.cursor.idxs?.[1] ?? null)] },
  };
}

/** A chart over time. Its legend shows the values under the pointer, or else a summary. A click opens the nearest peak's link. */
export function Chart(props: Props) {
  const { title, at, lines, step, link } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [hovered, hover] = useState<number | null>(null);
  const isDark = useDark();
  const data = useMemo(() => [at, ...lines.map((l) => l.values)] as uPlot.AlignedData, [at, lines]);
  const latest = useRef(props);
  latest.current = props;
  const linkOf = (peak: Peak) => link(peak.index, peak.line);

  useEffect(() => {
    const parent = box.current;
    if (!parent) return;
    const u = new uPlot(plotOptions(parent, latest, hover), data, parent);
    plot.current = u;
    // uPlot may stop the click event, in the capture phase, if the pointer has moved.
    u.over.addEventListener("mouseup", (e) => {
      const peak = e.button === 0 && peakNear(u, latest.current.lines, e.clientX - u.over.getBoundingClientRect().left);
      if (peak) go(latest.current.link(peak.index, peak.line));
    });
    const resized = new ResizeObserver(() => u.setSize({ width: parent.clientWidth, height }));
    resized.observe(parent);
    return () => {
      resized.disconnect();
      u.destroy();
    };
  }, [isDark, displayZone()]);

  useEffect(() => plot.current?.setData(data), [data]);

  const pointed = hovered === null ? undefined : at[hovered];
  const legend = ({ values, summary }: Line) => {
    const value = pointed === undefined ? summary : values[hovered ?? 0];
    return value == null ? "–" : units[props.unit].format(value);
  };
  const peak = findPeak(lines, 0, at.length - 1);
  return (
    <figure class="chart">
      <figcaption>
        <h2>{title}</h2>
        {pointed !== undefined && <span class="faint">{dayTime(pointed)}</span>}
        {pointed === undefined && peak && (
          <a href={linkOf(peak)} aria-label={`Tasks at the peak of ${title}`}>
            Tasks at the peak
          </a>
        )}
        <ul>
          <li>{pointed === undefined ? props.summary : duration(step)}:</li>
          {lines.map((l) => (
            <li key={l.name} class={`key${l.color} ${l.shape ?? ""}`}>
              <i />
              {l.name} <b>{legend(l)}</b>
            </li>
          ))}
        </ul>
      </figcaption>
      <div ref={box} class={`plot ${at.length ? "" : "bare"}`} aria-hidden="true" />
      {at.length === 0 && <p class="no-data">No data was recorded in this range.</p>}
    </figure>
  );
}
