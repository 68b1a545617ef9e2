// The number of paused schedules.

import { get } from "../api";
import { usePoll } from "../query";

const maxPages = 10;

/** The count is incomplete if there are very many. */
export async function countPaused(signal?: AbortSignal): Promise<{ paused: number; complete: boolean }> {
  let paused = 0;
  let cursor = "";
  for (let pages = 0; pages < maxPages; pages++) {
    const page = await get("schedules", { paused: true, limit: 1000, cursor }, signal);
    paused += page.schedules.length;
    cursor = page.next_cursor;
    if (!cursor) break;
  }
  return { paused, complete: !cursor };
}

export const usePausedSchedules = () => usePoll(["paused schedules"], countPaused, { keep: 10_000 });
