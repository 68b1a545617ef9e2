// Turns a response of /v1/activity into values for charts and tiles. A value that is unknown is null or undefined, never 0.

import { brief } from "../format";
import type { GetActivityResponse } from "../schema";
import { unix } from "../time";

export type Values = (number | null)[];

export const sum = (values: number[]) => values.reduce((a, b) => a + b, 0);

/** A rate from fewer seconds than this would mostly be noise. */
const leastObserved = 3;

/** The steps of a response, with an empty step in each gap so that lines are interrupted. */
export class Timeline {
  /** The start of each step, in seconds since 1970. A value drawn at the end would appear up to a step late, or in the future. */
  readonly at: number[] = [];
  /** The position of each step in the response; -1 for a gap. */
  private readonly source: number[] = [];
  private readonly activity: GetActivityResponse;

  constructor(activity: GetActivityResponse) {
    this.activity = activity;
    activity.at.forEach((text, i) => {
      const next = (this.at.at(-1) ?? Infinity) + activity.step_seconds;
      const start = unix(text) - activity.step_seconds;
      if (start > next) {
        this.at.push(next);
        this.source.push(-1);
      }
      this.at.push(start);
      this.source.push(i);
    });
  }

  /** Picks one of the response's lists. A lower bound of zero says nothing, so it is unknown. */
  values(list: number[], known: (i: number) => unknown = () => true): Values {
    return this.source.map((i) => (i < 0 || !known(i) || (this.activity.truncated[i] && !list[i]) ? null : (list[i] ?? null)));
  }

  /** Counts per unit of time, which is in seconds. */
  rates(list: number[], unit: number): Values {
    const observed = this.activity.observed_seconds;
    return this.values(
      list.map((n, i) => (n * unit) / (observed[i] ?? 0)),
      (i) => (observed[i] ?? 0) >= leastObserved,
    );
  }

  backlog = (list: number[]) => this.values(list, (i) => this.activity.backlog_known[i]);
  /** Durations exist only in steps with attempts. */
  durations = (list: number[], attempts: number[]) => this.values(list, (i) => attempts[i]);
}

/** The events per second over a whole response. */
export function rate(activity: GetActivityResponse, list: number[]): number | undefined {
  const observed = sum(activity.observed_seconds);
  return observed > 0 && (sum(list) > 0 || !activity.truncated.includes(true)) ? sum(list) / observed : undefined;
}

/**
 * Describes how the backlog develops. Enqueued minus completed would not do, because tasks also fail or are scheduled for later.
 * If a part of the backlog is stalled, it has no predictable end.
 */
export function backlogTrend(activity: GetActivityResponse, stalled = false): string {
  const known = activity.pending.flatMap((pending, i) => (activity.backlog_known[i] ? [{ pending, at: unix(activity.at[i]) }] : []));
  const [first, last] = [known[0], known.at(-1)];
  if (!first || !last || first === last) return "";
  if (rate(activity, activity.started) === 0) return "none starting";
  const noise = 1 + first.pending / 50;
  if (last.pending > first.pending + noise) return "growing";
  if (last.pending >= first.pending - noise) return "steady";
  if (stalled) return "shrinking";
  return `done in ~${brief(Math.max(1, Math.round((last.pending / (first.pending - last.pending)) * (last.at - first.at))))}`;
}
