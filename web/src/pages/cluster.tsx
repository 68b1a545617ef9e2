import { Crown } from "lucide";
import { bytes, count, duration, num } from "../format";
import { sendForText } from "../http";
import { useGet, usePoll } from "../query";
import type { GetStatusResponse, MemberState } from "../schema";
import { dateTime, unix, useNow } from "../time";
import { Fact, Facts, Page, Panel, Pending, Tag, When } from "../ui/basics";
import { Command } from "../ui/command";
import { Icon } from "../ui/icon";
import "./cluster.css";

export function Cluster() {
  const status = useGet("status", {}, { every: 3000 });
  const members = useGet("members", {}, { every: 3000 });
  const s = status.data;
  return (
    <Page title="Cluster">
      {!members.data ? (
        <Pending error={members.error} rows={3} />
      ) : (
        <div class="members">
          {members.data.members.map((m) => (
            <MemberCard key={m.member.server_id} of={m} commit={num(s?.commit_index)} />
          ))}
        </div>
      )}
      <div class="columns panels">
        <Panel title="State">
          {!s ? (
            <Pending error={status.error} rows={3} />
          ) : (
            <Facts>
              <Fact name="Cluster">
                <code>{s.cluster_id}</code>
              </Fact>
              <Fact name="Unfinished tasks">{count(s.live_tasks)}</Fact>
              <Fact name="State on disk">{bytes(s.state_bytes)}</Fact>
              <Fact name="Log on disk">{bytes(s.log_bytes)}</Fact>
              <Fact name="Term">{count(s.term)}</Fact>
              <Fact name="Restored">{s.timeline?.time && dateTime(s.timeline.time)}</Fact>
            </Facts>
          )}
        </Panel>
        <Panel title="Backups">{s ? <Backups archive={s.archive} /> : <Pending error={status.error} rows={3} />}</Panel>
      </div>
    </Page>
  );
}

function MemberCard({ of: m, commit }: { of: MemberState; commit: number }) {
  const c = m.condition;
  const free = num(c?.disk_free_bytes);
  const size = num(c?.disk_size_bytes);
  const behind = commit - num(m.applied_index);
  const trouble = m.problem || c?.degraded || c?.unfit;
  return (
    <section class={`panel member ${m.reachable ? "" : "gone"}`}>
      <header>
        <h2>{m.member.id}</h2>
        {m.member.leader ? (
          <Tag tone="accent">
            <Icon of={Crown} size={12} /> Leader
          </Tag>
        ) : (
          <Tag>{m.member.role === "standby" ? "Standby" : "Voter"}</Tag>
        )}
        {!m.reachable ? <Tag tone="bad">Unreachable</Tag> : m.healthy ? <Tag tone="good">Healthy</Tag> : <Tag tone="warn">Lagging</Tag>}
      </header>
      {trouble && <p class="error">{trouble}</p>}
      <Facts>
        <Fact name="Address">{m.api_address || m.member.address}</Fact>
        <Fact name="Version">{m.version}</Fact>
        <Fact name="No contact for">{m.silent_seconds > 0 && duration(m.silent_seconds)}</Fact>
        <Fact name="Replication lag">
          {m.reachable && (c && c.behind_seconds > 1 ? duration(c.behind_seconds) : behind > 1000 ? `${count(behind)} entries` : "None")}
        </Fact>
        <Fact name="Disk">
          {size > 0 && (
            <>
              <meter min={0} max={size} low={size * 0.8} high={size * 0.9} optimum={0} value={size - free} aria-label="Used" />{" "}
              <span title={`of ${bytes(size)}`}>{bytes(free)} free</span>
            </>
          )}
        </Fact>
      </Facts>
    </section>
  );
}

/** Reads backup times, in seconds since 1970, from the member's metrics. */
async function readBackups(signal: AbortSignal): Promise<Record<string, number>> {
  const text = await sendForText({ method: "GET", url: "metrics" }, signal);
  return Object.fromEntries(
    Array.from(text.matchAll(/^rowlock_backup_(\w+)_timestamp_seconds (\S+)$/gm), ([, name, value]) => [name, Number(value)]),
  );
}

function Backups({ archive: a }: { archive: GetStatusResponse["archive"] }) {
  const now = useNow();
  const { data, error } = usePoll(["backups"], readBackups, { every: 60_000 });
  const time = (name: string) => {
    const at = data?.[name];
    return at === undefined ? undefined : at > 0 ? <When at={new Date(at * 1000).toISOString()} /> : <Tag tone="bad">None</Tag>;
  };
  const none = data !== undefined && data.last_success === undefined;
  return (
    <>
      <Facts>
        <Fact name="Last backup">{time("last_success")}</Fact>
        <Fact name="Last verified">{time("last_verified")}</Fact>
        <Fact name="Restorable since">{time("restorable_since")}</Fact>
        <Fact name="Log archived up to">{a?.time && (now - unix(a.time) < 15 ? "now" : <When at={a.time} />)}</Fact>
        <Fact name="Archive destination">{a?.destination}</Fact>
        <Fact name="Problem">{a?.problem}</Fact>
      </Facts>
      {error && !data && <p>Backup times are unavailable: {error.message}</p>}
      {none && !a && (
        <>
          <p>This member does not take backups. For point-in-time recovery, give all members a backup and an archive destination:</p>
          <Command text="rowlock server --backup-to PLACE --archive-to PLACE …" />
        </>
      )}
    </>
  );
}
