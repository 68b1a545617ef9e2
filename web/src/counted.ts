// Counts of matching tasks: first what the server finds in a moment, then more, then all.

import { useRef, useState } from "preact/hooks";
import { post } from "./api";
import { finished, states } from "./filter";
import { num } from "./format";
import { type Loaded, useLiveCount, usePoll } from "./query";
import type { CountOperationResponse as Count, Operation, Selection, TaskState } from "./schema";

type Counted = Loaded<Count> & { counting: boolean };

const firstSeconds = 0.05;
const secondSeconds = 1;
const slowInterval = 30_000;

/** Counts the tasks that an action would change. A partial count never replaces a larger or a complete one. */
export function useCounted(action: Operation["action"], selection: Selection | null, every: number, frame = false): Counted {
  const key = selection && JSON.stringify([action, selection]);
  const known = useRef<{ key: string | null; complete?: Count; partial?: Count }>({ key });
  if (known.current.key !== key) known.current = { key };
  const best = known.current;
  const [, render] = useState(0);
  const record = (c: Count | undefined) => {
    if (c?.complete) best.complete = c;
    else if (c && num(c.matched) >= num(best.partial?.matched)) best.partial = c;
  };
  const request = { action, selection: selection ?? {} };

  // The stream repeats a count every second, which is too costly for one that does not finish in time.
  const first = useLiveCount(selection && { ...request, within_seconds: firstSeconds }, {
    every,
    frame,
    paused: best.partial !== undefined,
  });
  const slow = first.data !== undefined && (!first.data.complete || best.partial !== undefined);
  const rest = usePoll<Count>(
    slow ? ["count", key] : null,
    async (signal) => {
      const more = await post("operations:count", { ...request, within_seconds: secondSeconds }, signal);
      if (more.complete) return more;
      record(more);
      render((n) => n + 1);
      return post("operations:count", request, signal);
    },
    { frame, every: Math.max(every, first.data?.visited && num(first.data.visited) > 10_000 ? slowInterval : 0) },
  );
  record(first.data);
  record(rest.data);
  return { ...first, data: best.complete ?? best.partial, counting: slow && rest.loading };
}

export interface StateCount {
  tasks: number;
  complete: boolean;
  counting: boolean;
}

/** Counts a selection in each state, whatever states it names, and in all under "". The API counts live and finished tasks separately. */
export function useStateCounts(selection: Selection, needed: { live: boolean; history: boolean }): Map<TaskState | "", StateCount> {
  const live = useCounted("cancel", needed.live ? { ...selection, states: [] } : null, 5000);
  const history = useCounted("delete", needed.history ? { ...selection, states: ["completed", "cancelled"] } : null, 5000);
  const counts = new Map<TaskState | "", StateCount>();
  for (const state of states) {
    const { data, counting } = finished(state) ? history : live;
    if (data) counts.set(state, { tasks: num(data.states.find((s) => s.state === state)?.tasks), complete: data.complete, counting });
  }
  if (!live.data || !history.data) return counts;
  const tasks = num(live.data.matched) + num(history.data.matched);
  return counts.set("", { tasks, complete: live.data.complete && history.data.complete, counting: live.counting || history.counting });
}
