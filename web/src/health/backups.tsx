// The health of the cluster's backups. The leader reports it, so every member shows the same.

import { bytes, duration, num, shellWord } from "../format";
import { useGet } from "../query";
import type { BackupHealth } from "../schema";
import { Fact, Facts, Panel, Pending, Tag, When } from "../ui/basics";
import { Command } from "../ui/command";
import { Explanation, Verdict } from "./verdict";

/** A verdict that cannot be refreshed is dropped, because an old "OK" says nothing about the present. */
export function useBackupHealth() {
  const { data, error, loading } = useGet("backup-health", {}, { every: 10_000, frame: true });
  return { health: error ? undefined : data, error, loading };
}

export function BackupPanels() {
  const { health, error, loading } = useBackupHealth();
  if (!health)
    return (
      <Panel title="Backups" actions={!loading && <Verdict of={undefined} />}>
        {loading ? <Pending rows={3} /> : <p class="wrap">{error?.message}</p>}
      </Panel>
    );
  return (
    <>
      <Part title="Backups" last="Last backup" flag="--backup-to" of={health.backups} />
      <Part title="Log archive" last="Last archived" flag="--archive-to" of={health.archive} />
    </>
  );
}

function Part({ title, last, flag, of: b }: { title: string; last: string; flag: string; of: BackupHealth | undefined }) {
  return (
    <Panel title={title} actions={<Verdict of={b} />}>
      <p class={`finding wrap ${b?.unhealthy ? "error" : ""}`}>
        <Explanation text={b?.reason ?? ""} />
      </p>
      {b?.verdict === "not_configured" ? (
        <Command text={`rowlock server ${shellWord(flag)} PLACE …`} />
      ) : (
        b && (
          <Facts>
            <Fact name={last}>
              {b.last_success_at ? <When at={b.last_success_at} /> : "None known"} {b.overdue && <Tag tone="bad">Overdue</Tag>}
            </Fact>
            <Fact name="Last verified">{b.last_verified_at ? <When at={b.last_verified_at} /> : "None known"}</Fact>
            <Fact name="First failure">{b.failing_since && <When at={b.failing_since} />}</Fact>
            <Fact name="Restorable since">{b.restorable_since && <When at={b.restorable_since} />}</Fact>
            <Fact name="Behind by">{b.lag_seconds >= 1 && duration(b.lag_seconds)}</Fact>
            <Fact name="Interval">{b.every_seconds > 0 && duration(b.every_seconds)}</Fact>
            <Fact name="Size">{num(b.size_bytes) > 0 && bytes(b.size_bytes)}</Fact>
            <Fact name="Destination">{b.destination}</Fact>
          </Facts>
        )
      )}
    </Panel>
  );
}
