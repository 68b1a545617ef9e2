import { Tag } from "../ui/basics";
import type { KnownMember } from "./members";

/** The most serious condition that the leader or the member itself reports. */
export function MemberVerdict({ of: { reachable, state: m } }: { of: KnownMember }) {
  if (reachable === undefined) return <Tag tone="warn">Unknown</Tag>;
  if (!reachable) return <Tag tone="bad">Unreachable</Tag>;
  if (!m) return <Tag tone="warn">No leader</Tag>;
  const c = m.condition;
  if (c?.damage?.confirmed) return <Tag tone="bad">Damaged</Tag>;
  if (c?.damage) return <Tag tone="warn">May be damaged</Tag>;
  if (c?.clock?.wrong) return <Tag tone="bad">Wrong clock</Tag>;
  if (!m.healthy) return <Tag tone="warn">Lagging</Tag>;
  if (c?.clock?.problem) return <Tag tone="warn">Clock in doubt</Tag>;
  if (c?.degraded || c?.unfit) return <Tag tone="warn">Degraded</Tag>;
  return <Tag tone="good">Healthy</Tag>;
}

/** The member's problems. One cause can be reported in several fields. */
export function problemsOf({ problem, state }: KnownMember): string[] {
  const c = state?.condition;
  const all = [...new Set([problem, c?.degraded, c?.unfit, c?.clock?.problem])].filter((text): text is string => Boolean(text));
  return all.filter((text) => !all.some((other) => other !== text && other.includes(text)));
}
