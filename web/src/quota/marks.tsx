// How quotas affect one queue.

import { Finding } from "../health/verdict";
import { href } from "../route";
import type { Quota } from "../schema";
import { Panel, Problem, Tag } from "../ui/basics";
import { covering, healthOf, useQuotas } from "./limits";
import { QuotaTable } from "./table";

interface Props {
  queue: string;
  quotas: Quota[] | undefined;
}

const limitingOf = ({ queue, quotas }: Props) =>
  covering(
    quotas?.filter((q) => q.reached.length + q.refusing.length > 0),
    queue,
  )
    .map((q) => ({ pattern: q.pattern, ...healthOf(q, true) }))
    .filter((q) => q.unhealthy);

export function QuotaMark(props: Props) {
  const limiting = limitingOf(props);
  if (limiting.length === 0) return null;
  return (
    <span title={limiting.map((q) => `Quota ${q.pattern}: ${q.reason}`).join("\n")}>
      <Tag tone="bad">{limiting.some((q) => q.verdict === "refusing") ? "Quota refuses work" : "Throttled by quota"}</Tag>
    </span>
  );
}

export function QuotaFindings(props: Props) {
  return (
    <>
      {limitingOf(props).map((q) => (
        <Finding key={q.pattern} bad>
          Quota <a href={href("quotas", { q: q.pattern })}>{q.pattern}</a>: {q.reason}
        </Finding>
      ))}
    </>
  );
}

/** It is omitted only if the queue is known to have no quota. */
export function QueueQuotas({ queue }: { queue: string }) {
  const { data, error } = useQuotas();
  const quotas = covering(data?.quotas, queue);
  if (!data && error)
    return (
      <Panel title="Quotas are unknown">
        <Problem error={error} />
      </Panel>
    );
  if (quotas.length === 0) return null;
  return (
    <Panel title="Quotas" flush>
      <QuotaTable quotas={quotas} />
    </Panel>
  );
}
