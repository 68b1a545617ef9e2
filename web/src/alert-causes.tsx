// Why an alert is firing.

import { duration, plural } from "./format";
import { Verdict } from "./health/verdict";
import { useQueues } from "./listing";
import { href } from "./route";
import type { AlertCause, Queue } from "./schema";
import { unix, useNow } from "./time";
import { When } from "./ui/basics";

export const percent = (rate: number) => `${Number((100 * rate).toFixed(2))}%`;

function describe({ condition, value, reason }: AlertCause): string {
  const warnings = ["failing_seconds", "hung_seconds", "breaker_open_seconds", "failed_batch_seconds"];
  if (["backup", "archive", ...warnings].includes(condition)) return reason;
  if (condition === "omitted") return `${plural(value, "more cause")}. ${reason}`;
  if (condition === "failure_rate") return `failure rate ${percent(value)}`;
  if (condition === "clock_offset_seconds") return `clock off by ${duration(Math.abs(value))}`;
  if (condition === "damaged") return reason;
  if (condition === "time_ahead_seconds") return `time ahead by ${duration(value)}`;
  return condition === "age_seconds" ? `pending for ${duration(value)}` : plural(value, "dead letter");
}

function Cause({ of: c }: { of: AlertCause }) {
  if (c.schedule)
    return (
      <>
        <a href={href(["schedules", c.schedule])}>{c.schedule}</a>: <Verdict of={{ ...c, unhealthy: true }} />
      </>
    );
  return (
    <>
      {c.queue ? <a href={href(["queues", c.queue])}>{c.queue}</a> : c.member || "Cluster"}: {describe(c)}
    </>
  );
}

/** A cause keeps the value at which it fired. This is the present one, if the queue reports it. */
function PresentValue({ condition, queue }: { condition: string; queue: Queue | undefined }) {
  const now = useNow();
  if (queue && condition === "dead_letters") return <b> Now {plural(queue.dead_letter, "dead letter")}.</b>;
  if (!queue?.oldest_pending_at || condition !== "age_seconds") return null;
  return <b> Now the oldest pending task has waited {duration(Math.max(0, Math.floor(now - unix(queue.oldest_pending_at))))}.</b>;
}

export function AlertCauses({ of: causes }: { of: AlertCause[] }) {
  const queues = useQueues({ every: 5000, needed: causes.some((c) => c.queue) }).items;
  return (
    <>
      {causes.map((c) => (
        <div key={c.queue + c.member + c.schedule + c.condition + c.reason}>
          <Cause of={c} />{" "}
          <span class="faint">
            (when it fired, <When at={c.since} />)
          </span>
          <PresentValue condition={c.condition} queue={queues?.find((q) => q.name === c.queue)} />
        </div>
      ))}
    </>
  );
}
