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

/** A cause in words, with a link to what it is about. */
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

/** Shows the leader's latest reading of each cause. Without one, it shows the value at which the cause fired, and says so. */
export function AlertCauses({ of: causes, ended = false }: { of: AlertCause[]; ended?: boolean }) {
  return (
    <>
      {causes.map((c) => (
        <div key={c.queue + c.member + c.schedule + c.condition + c.reason}>
          <Cause of={{ ...c, ...c.current }} />{" "}
          <span class="faint unbroken">
            ({c.current ? "fired" : "when it fired,"} <When at={c.since} />)
          </span>
          {!c.current && !ended && <div class="faint">The present value is unknown.</div>}
        </div>
      ))}
    </>
  );
}
