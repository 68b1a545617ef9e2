// Time ranges in URLs. A bound is a timestamp. "from" may also be a span before now, such as 15m, or "night".

import { rangeOf } from "./activity/range";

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

function resolveBound(text: string, now: number): string {
  if (!text) return "";
  const [, amount, unit = ""] = /^(\d{1,5})([smhd])$/.exec(text) ?? [];
  const at = amount ? (Math.floor(now) - Number(amount) * (secondsPer[unit] ?? 0)) * 1000 : Date.parse(text);
  return Number.isNaN(at) ? text : new Date(at).toISOString(); // the server rejects an invalid bound; dropping it would widen the range
}

/** Resolves a range as of now, in seconds since 1970. */
export function resolveRange(from: string, to: string, now: number): Range {
  if (from !== "night") return { since: resolveBound(from, now), until: resolveBound(to, now) };
  const night = rangeOf(from, now);
  return { since: new Date(night.from * 1000).toISOString(), until: night.live ? "" : new Date(night.to * 1000).toISOString() };
}
