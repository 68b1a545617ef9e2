// Requests for activity, and links to the tasks behind it.

import { get } from "../api";
import { type Loaded, usePoll } from "../query";
import { href } from "../route";
import type { GetActivityResponse } from "../schema";
import type { Range } from "./range";

/** The tasks that a chart or table covers. */
export interface Subject {
  queue?: string;
  kind?: string;
}

export type Grouping = "kind" | "queue";

export const mostGroups = 200;

const timestamp = (seconds: number) => new Date(seconds * 1000).toISOString();

export function useActivity(range: Range, subject: Subject, by?: Grouping): Loaded<GetActivityResponse> {
  const seconds = Math.round(range.to - range.from);
  return usePoll(
    ["activity", range.id, range.id === "night" && range.from, subject, by],
    (signal) =>
      get(
        "activity",
        {
          ...subject,
          seconds,
          include_current: true,
          ...(!range.live && { until: timestamp(range.to) }),
          ...(by && { group_by: by, limit: mostGroups }),
        },
        signal,
      ),
    { every: seconds > 3600 ? 30_000 : 5000, keep: 60_000 },
  );
}

export const useLastMinute = () =>
  usePoll(["activity", "minute"], (signal) => get("activity", { seconds: 60, include_current: true }, signal), { every: 3000 });

const selections = {
  completed: { state: "completed" },
  slowest: { state: "completed", sort: "-duration" },
  enqueued: { on: "enqueued" },
  failed: { on: "failed" },
  dead: { state: "dead_letter" },
};

/** Links to the task list. The period is in seconds since 1970; without an end it is open. */
export const tasksIn = (what: keyof typeof selections, subject: Subject, from: number, to?: number) =>
  href("tasks", { ...selections[what], ...subject, from: timestamp(Math.floor(from)), to: to && timestamp(to) });

/** What the list behind a peak lacks, compared with the chart. A task keeps only its current state and its latest start time. */
const omissions: Record<string, string> = {
  started:
    "The chart counts every attempt. This list omits tasks that have started again since, because a task keeps only its latest start time.",
  dead: "The chart counts every new dead letter. This list omits those that have since been retried or deleted.",
  slowest: "The chart counts every attempt. This list omits attempts that failed.",
};

/** Links to the tasks behind an interval of a chart. The peak parameter lets the list say what it omits. */
export function tasksAtPeak(what: keyof typeof selections | "started", subject: Subject, start: number, end: number): string {
  const [from, to] = [timestamp(Math.floor(start)), timestamp(end)];
  const peak = what in omissions ? [what, start, end].join("_") : undefined;
  if (what !== "started") return href("tasks", { ...selections[what], ...subject, from, to, peak });
  return href("tasks", { ...subject, where: `started_at >= timestamp("${from}") && started_at < timestamp("${to}")`, from, peak });
}

/** Returns what a list that was opened from a peak omits, and a link to the failures of the interval, which include most of it. */
export function peakOmission(query: URLSearchParams): { text: string; failures: string } | undefined {
  const [, what = "", start, end] = /^([a-z]+)_(\d{1,11})_(\d{1,11})$/.exec(query.get("peak") ?? "") ?? [];
  const text = omissions[what];
  if (typeof text !== "string") return undefined;
  const subject = { queue: query.get("queue") ?? undefined, kind: query.get("kind") ?? undefined };
  return { text, failures: tasksIn("failed", subject, Number(start), Number(end)) };
}

export const tasksInRange = (what: keyof typeof selections, subject: Subject, range: Range) =>
  tasksIn(what, subject, range.from, range.live ? undefined : range.to);
