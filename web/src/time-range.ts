// Time ranges in URLs. A bound is a timestamp. "from" may also be a span before now, such as 15m, or "night". A page replaces
// those with timestamps as soon as it opens, so that its URL shows the same list to anyone, at any time.

import { useLayoutEffect, useMemo } from "preact/hooks";
import { rangeOf } from "./activity/range";
import { go, href, type Route } from "./route";

/** A range as it is in a URL. */
interface Bounds {
  from: string;
  to: string;
}

/** A range as timestamps. An empty bound is open. */
export interface Range {
  since: string;
  until: string;
}

export const presets: Record<string, string> = {
  "15m": "Last 15 minutes",
  "1h": "Last hour",
  night: "Last night",
  "24h": "Last 24 hours",
  "7d": "Last 7 days",
};

const secondsPer: Record<string, number> = { s: 1, m: 60, h: 3600, d: 86400 };

const span = /^(\d{1,5})([smhd])$/;

function resolveBound(text: string, now: number): string {
  if (!text) return "";
  const [, amount, unit = ""] = span.exec(text) ?? [];
  const at = amount ? (Math.floor(now) - Number(amount) * (secondsPer[unit] ?? 0)) * 1000 : Date.parse(text);
  return Number.isNaN(at) ? text : new Date(at).toISOString(); // the server rejects an invalid bound; dropping it would widen the range
}

/** Resolves a range as of now, in seconds since 1970. */
export function resolveRange(from: string, to: string, now: number): Range {
  if (from !== "night") return { since: resolveBound(from, now), until: resolveBound(to, now) };
  const night = rangeOf(from, now);
  return { since: new Date(night.from * 1000).toISOString(), until: night.live ? "" : new Date(night.to * 1000).toISOString() };
}

/** What the user chose for the ranges that this tab has resolved. */
const choices = new Map<string, Bounds>();

/** Returns bounds as the user chose them, such as "1h". A picker shows those, and a saved view keeps them. */
export const asChosen = ({ from, to }: Bounds): Bounds => choices.get(`${from} ${to}`) ?? { from, to };

/** Resolves the URL's range once, so that a list, its counts, its bulk actions and a link to it cover the same tasks. */
export function useRange({ path, query }: Route, fromParameter = "from"): Range {
  const from = query.get(fromParameter) ?? "";
  const to = query.get("to") ?? "";
  const range = useMemo(() => resolveRange(from, to, Date.now() / 1000), [from, to]);
  useLayoutEffect(() => {
    if (from !== "night" && !span.test(from) && !span.test(to)) return;
    choices.set(`${range.since} ${range.until}`, { from, to });
    const others = Object.fromEntries([...query.keys()].map((name) => [name, query.getAll(name)]));
    go(href(path, { ...others, [fromParameter]: range.since, to: range.until }), true);
  }, [range]);
  return range;
}
