// When each step of a workflow ran.

import { useMemo, useState } from "preact/hooks";
import { duration, word } from "../format";
import { href } from "../route";
import type { Task } from "../schema";
import { unix, useNow } from "../time";
import { ListFooter } from "../ui/listing";
import { timeAxis } from "../ui/time-axis";
import { AxisRow, Lane, ScaleNote } from "../ui/waterfall";
import { lastRun, stepBars } from "./bars";
import { commonPrefix, labelsOf } from "./names";
import { isRetrying, nameOf } from "./steps";

const pageSize = 100;
const maxLabel = 28;

export function Waterfall({ steps, matches }: { steps: Task[]; matches: Task[] }) {
  const now = useNow();
  const [limit, setLimit] = useState(pageSize);
  const labels = useMemo(() => {
    const names = steps.map(nameOf);
    return labelsOf(names, commonPrefix(names), maxLabel);
  }, [steps]);
  const axis = timeAxis(steps.flatMap((t) => [{ from: unix(t.enqueued_at), to: unix(t.enqueued_at) }, ...stepBars(t, now)]));
  const started = (t: Task) => unix(t.started_at) || Number.MAX_VALUE;
  const sorted = matches.toSorted((a, b) => started(a) - started(b));
  return (
    <>
      <ul class="waterfall">
        <AxisRow axis={axis} />
        {sorted.slice(0, limit).map((t) => (
          <li key={t.id}>
            <a class="row-name" href={href(["tasks", t.id])} title={nameOf(t)}>
              {labels.get(nameOf(t))}
            </a>
            <Lane axis={axis} bars={stepBars(t, now)} />
            <span class="row-length">{outcome(t, now)}</span>
          </li>
        ))}
      </ul>
      <ScaleNote axis={axis} />
      <ListFooter showMore={sorted.length > limit ? () => setLimit(limit + pageSize) : undefined} />
    </>
  );
}

function outcome(t: Task, now: number): string {
  if (isRetrying(t)) return "Retrying";
  const seconds = lastRun(t, now);
  if (seconds !== undefined) return t.journal?.total ? `Last run ${duration(seconds)}` : duration(seconds);
  return t.state === "dead_letter" && !t.started_at ? "Not run" : word(t.state);
}
