// The schedules that need attention. They are polled, because the server examines every schedule to find them.

import { get } from "../api";
import { usePoll } from "../query";
import type { Schedule } from "../schema";

const maxPages = 50;

/** The list is incomplete if it is very long. */
export async function readUnhealthy(signal?: AbortSignal): Promise<{ schedules: Schedule[]; complete: boolean }> {
  const schedules: Schedule[] = [];
  let cursor = "";
  for (let pages = 0; pages < maxPages; pages++) {
    const page = await get("schedules", { unhealthy: true, limit: 1000, cursor }, signal);
    schedules.push(...page.schedules);
    cursor = page.next_cursor;
    if (!cursor) return { schedules, complete: true };
  }
  return { schedules, complete: false };
}

export const useUnhealthySchedules = () => usePoll(["unhealthy schedules"], readUnhealthy, { keep: 10_000 });

/** Returns a schedule's reason without its details, which follow in parentheses, and without numbers. */
const causeOf = (s: Schedule) => (s.health?.reason ?? "").replace(/ \(task [0-9A-Z]{13}\b.*/s, "").replace(/\d+/g, "");

/** Selects up to `limit` schedules. Each cause gets one before any cause gets a second. */
export function byCause(schedules: Schedule[], limit: number): Schedule[] {
  const seen = new Map<string, number>();
  const ranked = schedules.map((schedule) => {
    const cause = causeOf(schedule);
    const rank = seen.get(cause) ?? 0;
    seen.set(cause, rank + 1);
    return { schedule, rank };
  });
  return ranked
    .sort((a, b) => a.rank - b.rank)
    .slice(0, limit)
    .map((r) => r.schedule);
}
