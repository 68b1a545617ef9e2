// The time ranges of the charts. The selected one is the URL's span parameter.

import { fromInput, toInput, unix } from "../time";

export interface Range {
  id: string;
  name: string;
  /** In seconds since 1970. */
  from: number;
  to: number;
  /** Whether the range ends now, and so moves with the clock. */
  live: boolean;
}

const spans = [
  { id: "1h", name: "1 h", seconds: 3600 },
  { id: "6h", name: "6 h", seconds: 6 * 3600 },
  { id: "24h", name: "24 h", seconds: 24 * 3600 },
  { id: "7d", name: "7 d", seconds: 7 * 86400 },
] as const;

const night = { id: "night", name: "Last night" };
export const rangeChoices = [...spans, night];

/** Returns the range with an ID, or the last hour. */
export function rangeOf(id: string | null, now: number): Range {
  if (id === night.id) return lastNight(now);
  const span = spans.find((s) => s.id === id) ?? spans[0];
  return { id: span.id, name: span.name, from: now - span.seconds, to: now, live: true };
}

/** From 18:00 yesterday to 08:00 today in the selected zone, or to now if that is earlier. */
function lastNight(now: number): Range {
  const today = toInput(now).slice(0, 10);
  const yesterday = toInput(unix(`${today}T00:00Z`) - 86400, "UTC").slice(0, 10);
  const morning = unix(fromInput(`${today}T08:00`));
  return { ...night, from: unix(fromInput(`${yesterday}T18:00`)), to: Math.min(morning, now), live: now < morning };
}

/** The value of the span parameter. The default range has none. */
export const spanParameter = (id: string) => (id === spans[0].id ? "" : id);
