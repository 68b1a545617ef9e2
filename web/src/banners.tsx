// Conditions that affect every page: stale data and problems of the cluster.

import { TriangleAlert, Unplug } from "lucide";
import type { ComponentChildren } from "preact";
import { duration } from "./format";
import { useBackupHealth } from "./health/backups";
import { useMembers, useStatus } from "./health/members";
import { Explanation } from "./health/verdict";
import { type Outage, outage } from "./query";
import { href } from "./route";
import { useStore } from "./store";
import { dateTime, moment, useNow } from "./time";
import { Icon } from "./ui/icon";
import "./banners.css";

export function Banners() {
  const current = useStore(outage);
  const status = useStatus().data;
  const members = useMembers().members ?? [];
  const backups = useBackupHealth().health;
  const down = members.filter((m) => m.reachable === false).map((m) => m.member);
  const damaged = members.filter((m) => m.reachable && m.state?.condition?.damage?.confirmed).map((m) => m.member.id);
  const voters = members.filter((m) => m.member.role !== "standby");
  return (
    <div class="banners" role="status">
      {current && <OutageBanner {...current} />}
      {status && !current?.failure.unreachable && (
        <>
          {!status.leader_id && (
            <Banner bad>The cluster has no leader. It accepts no changes until a quorum of voters is available.</Banner>
          )}
          {down.length > 0 && (
            <Banner>
              {down.map((m) => `${m.role === "standby" ? "Standby" : "Voter"} ${m.id} is unreachable. `)}
              {voters.filter((m) => m.reachable).length} of {voters.length} voters are available.{" "}
              <a href={href("cluster")}>View the cluster</a>
            </Banner>
          )}
          {damaged.length > 0 && (
            <Banner bad>
              {damaged.map((id) => `Member ${id} has damaged files. `)}
              <a href={href("cluster")}>View the remedy</a>
            </Banner>
          )}
          {status.suspended_since && (
            <Banner>
              Suspended since {dateTime(status.suspended_since)}: {status.suspended_why || "no tasks are leased"}. Run{" "}
              <code>rowlock cluster resume</code>.
            </Banner>
          )}
          {backups?.unhealthy && (
            <Banner bad>
              <span class="clamped">
                <Explanation text={backups.reason} />
              </span>
              <a href={href("cluster")}>View the backups</a>
            </Banner>
          )}
          {status.degraded && (
            <Banner>
              {status.node_id}: {status.degraded}
            </Banner>
          )}
        </>
      )}
    </div>
  );
}

function OutageBanner({ failure, dataAt }: Outage) {
  const now = useNow();
  return (
    <div class="banner bad outage">
      <Icon of={Unplug} />
      <div>
        <strong>{failure.unreachable ? failure.message : `Cannot refresh this page: ${failure.message}.`}</strong>{" "}
        {dataAt === undefined ? (
          "This page has no data"
        ) : (
          <>
            The data is from {moment(dataAt, now)}
            <span aria-live="off">, {duration(Math.max(1, Math.round(now - dataAt)))} ago</span>
          </>
        )}
        . Retrying.
      </div>
    </div>
  );
}

function Banner({ bad = false, children }: { bad?: boolean; children: ComponentChildren }) {
  return (
    <div class={`banner ${bad ? "bad" : ""}`}>
      <Icon of={TriangleAlert} />
      <div>{children}</div>
    </div>
  );
}
