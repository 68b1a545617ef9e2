// The limits of a quota, and what the server reports about them.

import { matches } from "../access";
import { bytes, count, num } from "../format";
import type { Health } from "../health/verdict";
import { type Loaded, useGet } from "../query";
import { rateText } from "../queue-marks";
import type { ListQuotasResponse, Quota } from "../schema";

/** The limits that have a measured use. */
export const amounts = [
  { field: "memory_bytes", name: "Memory", format: bytes },
  { field: "payload_bytes", name: "Payloads", format: bytes },
  { field: "history_bytes", name: "History", format: bytes },
  { field: "queues", name: "Queues", format: count },
  { field: "schedules", name: "Schedules", format: count },
] as const;

export type Amount = (typeof amounts)[number];

/** The share of a limit from which 'rowlock doctor' warns too. */
const nearlyUsed = 0.8;

/** One page holds as many quotas as a cluster can have. */
export const useQuotas = () => useGet("quotas", { limit: 1000 }, { every: 3000 });

/** Whether the list is complete and current. */
export const isKnown = ({ data, error }: Loaded<ListQuotasResponse>) => Boolean(data && !data.next_cursor && !error);

export const covering = (quotas: Quota[] | undefined, queue: string) => quotas?.filter((q) => matches(q.pattern, queue)) ?? [];

export const refuses = (q: Quota, field: string) => q.reached.includes(field) || q.refusing.includes(field);

/** History is never nearly used, because its oldest tasks are removed at the limit. */
export const isNearlyUsed = (q: Quota, { field }: Amount) =>
  field !== "history_bytes" && num(q.limits[field]) > 0 && num(q.use[field]) >= nearlyUsed * num(q.limits[field]);

const usage = (q: Quota, list: Amount[]) =>
  list.map(({ field, name, format }) => `${name}: ${format(q.use[field])} of ${format(q.limits[field])}.`).join(" ");

/** With forQueue, it ignores the limits on queues and schedules, which do not affect the tasks of an existing queue. */
export function healthOf(q: Quota, forQueue = false): Health {
  const limits = amounts.filter((a) => !forQueue || a.field.endsWith("_bytes"));
  const full = limits.filter((a) => refuses(q, a.field));
  const near = limits.filter((a) => isNearlyUsed(q, a));
  if (full.length > 0) {
    const refused = full.some((a) => a.field.endsWith("_bytes")) ? "work" : full.map((a) => a.field).join(" and ");
    const turns = q.steps_take_turns ? ", and tasks take turns to run steps" : "";
    const verb = refused === "work" ? "is" : "are";
    return { verdict: "refusing", unhealthy: true, reason: `New ${refused} ${verb} refused${turns}. ${usage(q, full)}` };
  }
  if (q.limits.rate && refuses(q, "rate"))
    return { verdict: "throttling", unhealthy: true, reason: `New tasks are held back to ${rateText(q.limits.rate)}.` };
  return { verdict: near.length > 0 ? "nearly_used" : "ok", unhealthy: false, reason: usage(q, near) };
}
