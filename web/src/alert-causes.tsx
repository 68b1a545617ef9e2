// Why an alert is firing.

import { duration, plural } from "./format";
import { Verdict } from "./health/verdict";
import { href } from "./route";
import type { AlertCause } from "./schema";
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

export function AlertCauses({ of: causes }: { of: AlertCause[] }) {
  return (
    <>
      {causes.map((c) => (
        <div key={c.queue + c.member + c.schedule + c.condition + c.reason}>
          <Cause of={c} />, <When at={c.since} />
        </div>
      ))}
    </>
  );
}
