// What keeps a queue's tasks from starting, whichever they are.

import { num } from "./format";
import type { Queue } from "./schema";
import { Tag } from "./ui/basics";

/** Why a queue's pending tasks wait, as far as that can be seen from the queue. */
export const holds = (q: Queue) => (q.paused ? "The queue is paused" : q.workers ? "" : "No workers");

export function QueueMarks({ of: q }: { of: Queue }) {
  return (
    <>
      {q.paused && <Tag tone="warn">Paused</Tag>} {q.draining && <Tag tone="warn">Draining</Tag>}{" "}
      {!q.workers && num(q.pending) > 0 && !q.paused && <Tag tone="bad">No workers</Tag>}
    </>
  );
}
