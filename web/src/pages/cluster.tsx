import { Crown } from "lucide";
import { bytes, count, duration, num } from "../format";
import { BackupPanels } from "../health/backups";
import { MemberVerdict, problemsOf } from "../health/member";
import { type KnownMember, useMembers, useStatus } from "../health/members";
import { dateTime } from "../time";
import { Fact, Facts, Page, Panel, Pending, Tag } from "../ui/basics";
import { Icon } from "../ui/icon";
import "./cluster.css";

export function Cluster() {
  const status = useStatus(false);
  const { members, error } = useMembers(false);
  const s = status.data;
  return (
    <Page title="Cluster">
      {!members ? (
        <Pending error={error} rows={3} />
      ) : (
        <div class="members">
          {members.map((m) => (
            <MemberCard key={m.member.server_id} of={m} commit={num(s?.commit_index)} />
          ))}
        </div>
      )}
      <div class="columns panels">
        <BackupPanels />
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
      </div>
    </Page>
  );
}

function MemberCard({ of: m, commit }: { of: KnownMember; commit: number }) {
  const { state } = m;
  const c = state?.condition;
  const free = num(c?.disk_free_bytes);
  const size = num(c?.disk_size_bytes);
  const behind = commit - num(state?.applied_index);
  const lag = c && c.behind_seconds > 1 ? duration(c.behind_seconds) : behind > 1000 && `${count(behind)} entries`;
  return (
    <section class={`panel member ${m.reachable === false ? "gone" : ""}`}>
      <header>
        <h2>{m.member.id}</h2>
        {m.member.leader ? (
          <Tag tone="accent">
            <Icon of={Crown} size={12} /> Leader
          </Tag>
        ) : (
          <Tag>{m.member.role === "standby" ? "Standby" : "Voter"}</Tag>
        )}
        <MemberVerdict of={m} />
      </header>
      {problemsOf(m).map((text) => (
        <p key={text} class="error">
          {text}
        </p>
      ))}
      <Facts>
        <Fact name={state?.api_address ? "Address" : "Raft address"}>{state?.api_address || m.member.address}</Fact>
        <Fact name="Version">{state?.version}</Fact>
        <Fact name="No contact for">{state && state.silent_seconds > 0 && duration(state.silent_seconds)}</Fact>
        <Fact name="Replication lag">{state?.reachable && (lag || (state.healthy ? "None" : "Unknown"))}</Fact>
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
