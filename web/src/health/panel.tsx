// The overview's summary of alerts, schedules, queues, quotas and backups, with those that need attention.

import type { ComponentChildren } from "preact";
import { isAdmin } from "../access";
import { AlertCauses } from "../alert-causes";
import { count, plural } from "../format";
import { useGet } from "../query";
import { healthOf, isKnown, useQuotas } from "../quota/limits";
import { href } from "../route";
import { usePausedSchedules } from "../schedule/paused";
import { RetryButton } from "../schedule/retry";
import { TriggerButton } from "../schedule/trigger";
import { byCause, useUnhealthySchedules } from "../schedule/unhealthy";
import { zoneOf } from "../schedule/zone";
import type { Alert, Queue } from "../schema";
import { Tag, When } from "../ui/basics";
import { useBackupHealth } from "./backups";
import { warningsOf } from "./queue-warnings";
import { AllClear, Explanation, type Health, Verdict } from "./verdict";
import "./panel.css";

const maxAlerts = 3;
const maxCauses = 3;
const maxSchedules = 5;
const maxQueues = 3;
const maxWarned = 5;
const maxQuotas = 3;

const atLeast = (complete: boolean | undefined) => (complete ? "" : "At least ");

/** queues is incomplete if there are more than one request returns. */
export function HealthPanel({ queues, complete }: { queues: Queue[]; complete: boolean }) {
  const alerts = useGet("alerts", isAdmin() ? { limit: 1000 } : null);
  const firing = alerts.data?.alerts.filter((a) => a.causes.length > 0) ?? [];
  const undelivered = alerts.data?.alerts.filter((a) => a.problem && a.causes.length === 0) ?? [];
  const found = useUnhealthySchedules();
  const backups = useBackupHealth();
  const schedules = found.data?.schedules ?? [];
  const stuck = queues.filter((q) => q.health?.unhealthy);
  const warned = queues.filter((q) => warningsOf(q).length > 0);
  const paused = usePausedSchedules().data;
  const quotas = useQuotas();
  const limiting = (quotas.data?.quotas ?? []).map((q) => ({ pattern: q.pattern, ...healthOf(q) })).filter((q) => q.unhealthy);
  const unhealthySchedules = href("schedules", { health: "unhealthy" });
  const lastBackup = backups.health?.backups?.last_success_at;
  return (
    <section
      class="panel flush health"
      aria-label="Health"
      aria-busy={alerts.loading || found.loading || backups.loading || quotas.loading}
    >
      <div class="subjects">
        {(alerts.error || Boolean(alerts.data?.alerts.length)) && (
          <a href={href("alerts")}>
            Alerts <Amount of={firing.length} known={!alerts.error && !alerts.data?.next_cursor} word="firing" />
          </a>
        )}
        {undelivered.length > 0 && (
          <a href={href("alerts")}>
            <Tag tone="warn">{`${plural(undelivered.length, "alert")} not delivered`}</Tag>
          </a>
        )}
        <a href={schedules.length ? unhealthySchedules : href("schedules")}>
          Schedules {!found.loading && <Amount of={schedules.length} known={Boolean(found.data?.complete) && !found.error} />}
        </a>
        {paused && paused.paused > 0 && (
          <a href={href("schedules", { health: "paused" })}>
            <Tag tone="warn">{`${atLeast(paused.complete)}${plural(paused.paused, "paused schedule")}`}</Tag>
          </a>
        )}
        <a href={href("queues")}>
          Queues {(stuck.length > 0 || warned.length === 0) && <Amount of={stuck.length} known={complete} />}{" "}
          {warned.length > 0 && <Tag tone="warn">{`${count(warned.length)}${complete ? "" : "+"} with a warning`}</Tag>}
        </a>
        {!quotas.loading && (quotas.error || quotas.data?.quotas.length !== 0) && (
          <a href={href("quotas")}>
            Quotas <Amount of={limiting.length} known={isKnown(quotas)} word="limiting work" />
          </a>
        )}
        <a href={href("cluster")}>
          Backups {!backups.loading && <Verdict of={backups.health} />}
          {lastBackup && (
            <span class="faint">
              last <When at={lastBackup} />
            </span>
          )}
        </a>
      </div>
      {firing.length + schedules.length + stuck.length + warned.length + limiting.length > 0 && (
        <ul>
          {firing.slice(0, maxAlerts).map((a) => (
            <FiringAlert key={`alert ${a.name}`} of={a} />
          ))}
          {firing.length > maxAlerts && (
            <li>
              <a href={href("alerts")}>{plural(firing.length - maxAlerts, "more firing alert")}</a>
            </li>
          )}
          {byCause(schedules, maxSchedules).map((s) => (
            <Item key={`schedule ${s.name}`} what="Schedule" name={s.name} health={s.health} zone={zoneOf(s)}>
              <RetryButton of={s} small />
              <TriggerButton of={s} small />
            </Item>
          ))}
          {schedules.length > maxSchedules && (
            <li>
              <a href={unhealthySchedules}>
                {atLeast(found.data?.complete)}
                {plural(schedules.length - maxSchedules, "more unhealthy schedule")}
              </a>
            </li>
          )}
          {stuck.slice(0, maxQueues).map((q) => (
            <Item key={`queue ${q.name}`} what="Queue" name={q.name} health={q.health} />
          ))}
          {stuck.length > maxQueues && (
            <li>
              <a href={href("queues")}>
                {atLeast(complete)}
                {plural(stuck.length - maxQueues, "more unhealthy queue")}
              </a>
            </li>
          )}
          {warned
            .slice(0, maxWarned)
            .flatMap((q) => warningsOf(q).map((w) => <Item key={`${w.verdict} ${q.name}`} what="Queue" name={q.name} health={w} />))}
          {warned.length > maxWarned && (
            <li>
              <a href={href("queues")}>
                {atLeast(complete)}
                {plural(warned.length - maxWarned, "more queue")} with a warning
              </a>
            </li>
          )}
          {limiting.slice(0, maxQuotas).map((q) => (
            <Item key={`quota ${q.pattern}`} what="Quota" name={q.pattern} health={q} />
          ))}
          {limiting.length > maxQuotas && (
            <li>
              <a href={href("quotas")}>{plural(limiting.length - maxQuotas, "more quota")}</a>
            </li>
          )}
        </ul>
      )}
    </section>
  );
}

function Amount({ of: n, known, word = "unhealthy" }: { of: number; known: boolean; word?: string }) {
  if (n > 0) return <Tag tone="bad">{`${count(n)}${known ? "" : "+"} ${word}`}</Tag>;
  return known ? <AllClear>None {word}</AllClear> : <Verdict of={undefined} />;
}

function FiringAlert({ of: { name, causes, problem } }: { of: Alert }) {
  return (
    <li>
      <div class="grow">
        <span class="faint">Alert</span>{" "}
        <a class="name" href={href("alerts")}>
          {name}
        </a>{" "}
        <Tag tone="bad">Firing</Tag>
        <div class="reason">
          <AlertCauses of={causes.slice(0, maxCauses)} />
          {causes.length > maxCauses && <a href={href("alerts")}>More causes</a>}
          {problem && <div class="error">Delivery failed: {problem}</div>}
        </div>
      </div>
    </li>
  );
}

interface ItemProps {
  what: "Schedule" | "Queue" | "Quota";
  name: string;
  health: Health | undefined;
  zone?: string;
  children?: ComponentChildren;
}

function Item({ what, name, health, zone, children }: ItemProps) {
  return (
    <li>
      <div class="grow">
        <span class="faint">{what}</span>{" "}
        <a class="name" href={what === "Quota" ? href("quotas", { q: name }) : href([`${what.toLowerCase()}s`, name])}>
          {name}
        </a>{" "}
        <Verdict of={health} />{" "}
        {health?.since && (
          <span class="faint">
            <When at={health.since} />
          </span>
        )}
        <p class="reason">
          <Explanation text={health?.reason ?? ""} zone={zone} />
        </p>
      </div>
      {children}
    </li>
  );
}
