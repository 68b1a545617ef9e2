// How many tasks match a filter: at once what the server finds in a moment, then more, then all.

import { useRef, useState } from "preact/hooks";
import { post } from "./api";
import { num } from "./format";
import { type Loaded, useLiveCount, usePoll } from "./query";
import type { Operation, Selection, Task } from "./schema";

export interface Counted {
  matched: string;
  complete: boolean; // false: there may be more
  examples: Task[];
}

const moment = 0.05; // seconds
const longer = 1;

/** Counts as long as there is a selection. What is known doesn't get less because the next count has less time. */
export function useCounted(
  action: Operation["action"],
  selection: Selection | null,
  every: number,
): Loaded<Counted> & { counting: boolean } {
  const key = selection && JSON.stringify([action, selection]);
  const known = useRef<{ key: string | null; all?: Counted; part?: Counted }>({ key });
  if (known.current.key !== key) known.current = { key };
  const [, redraw] = useState(0);
  const note = (c: Counted | undefined) => {
    if (c?.complete) known.current.all = c;
    else if (c && num(c.matched) >= num(known.current.part?.matched)) known.current.part = c;
  };
  const ask = (within: number, signal: AbortSignal) =>
    post("operations:count", { action, selection: selection ?? {}, ...(within && { within_seconds: within }) }, signal);

  const first = useLiveCount(selection && { action, selection, within_seconds: moment }, { every });
  const partly = first.data !== undefined && !first.data.complete;
  const rest = usePoll<Counted>(
    partly ? ["count", key] : null,
    async (signal) => {
      const more = await ask(longer, signal);
      if (more.complete || signal.aborted) return more;
      note(more);
      redraw((n) => n + 1);
      return ask(0, signal);
    },
    { every },
  );
  note(rest.data);
  note(first.data);
  return { ...first, data: known.current.all ?? known.current.part, counting: partly && rest.loading };
}
