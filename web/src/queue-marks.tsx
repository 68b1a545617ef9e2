// Conditions of a queue that keep its tasks from starting.

import { count, duration, num } from "./format";
import type { Queue, Rate } from "./schema";
import { Tag } from "./ui/basics";

export const rateText = (r: Rate) =>
  r.per_seconds > 0 && r.per_seconds !== 1 ? `${count(r.tasks)} per ${duration(r.per_seconds)}` : `${count(r.tasks)}/s`;

/** The limit that the backlog exceeds, or "". */
function limit({ pending, running, settings: { max_running, rate } }: Queue): string {
  if (num(pending) > 0 && max_running > 0 && num(running) >= max_running) return "At concurrency limit";
  return rate?.tasks && num(pending) > (rate.burst || rate.tasks) ? `Rate limited to ${rateText(rate)}` : "";
}

/** Why a queue's pending tasks wait, as far as the queue shows it, or "". */
export const holds = (q: Queue) => (q.paused ? "The queue is paused" : q.workers ? limit(q) : "No workers");

export function QueueMarks({ of: q }: { of: Queue }) {
  return (
    <>
      {q.paused && <Tag tone="warn">Paused</Tag>} {q.draining && <Tag tone="warn">Draining</Tag>}{" "}
      {!q.paused && num(q.pending) > 0 && holds(q) && <Tag tone={q.workers ? "warn" : "bad"}>{holds(q)}</Tag>}
    </>
  );
}
