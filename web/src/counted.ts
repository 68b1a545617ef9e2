// Counts of matching tasks: first what the server finds in a moment, then more, then all.

import { useRef, useState } from "preact/hooks";
import { post } from "./api";
import { num } from "./format";
import { type Loaded, useLiveCount, usePoll } from "./query";
import type { CountOperationResponse as Count, Operation, Selection } from "./schema";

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
