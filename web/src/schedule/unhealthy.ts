// The schedules that need attention. They are polled, because the server examines every schedule to find them.

import { get } from "../api";
import { usePoll } from "../query";
import type { Schedule } from "../schema";

const maxPages = 50;

/** The list is incomplete if it is very long, or if the leader is of an earlier version, which ignores the filter and sends no health. */
export async function readUnhealthy(signal?: AbortSignal): Promise<{ schedules: Schedule[]; complete: boolean }> {
  const schedules: Schedule[] = [];
  let cursor = "";
  for (let pages = 0; pages < maxPages; pages++) {
    const page = await get("schedules", { unhealthy: true, limit: 1000, cursor }, signal);
    if (page.schedules.some((s) => !s.health)) break;
    schedules.push(...page.schedules);
    cursor = page.next_cursor;
    if (!cursor) return { schedules, complete: true };
  }
  return { schedules, complete: false };
}

export const useUnhealthySchedules = () => usePoll(["unhealthy schedules"], readUnhealthy, { keep: 10_000 });
