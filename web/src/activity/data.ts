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

/** Links to the tasks whose latest attempt started in a period, however long ago they were enqueued. */
export const tasksStartedIn = (subject: Subject, from: number, to: number) =>
  href("tasks", {
    ...subject,
    where: `started_at >= timestamp("${timestamp(from)}") && started_at < timestamp("${timestamp(to)}")`,
    from: timestamp(from),
  });

export const tasksInRange = (what: keyof typeof selections, subject: Subject, range: Range) =>
  tasksIn(what, subject, range.from, range.live ? undefined : range.to);
