// Formatting of numbers, durations and stored bytes. For times, see time.ts.

/** A 64-bit number of the API. */
export const num = (value: string | number | undefined): number => Number(value ?? 0);

const plain = new Intl.NumberFormat();
const short = new Intl.NumberFormat(undefined, { notation: "compact", maximumFractionDigits: 1 });

export const count = (value: string | number | undefined) => plain.format(num(value));
/** For tiles and axes: 12.3K instead of 12,345. */
export const compact = (value: number) => (value < 10_000 ? plain.format(Math.round(value * 10) / 10) : short.format(value));

/** Formats rates, given per second, in one unit so that they can be compared. */
export function formatRates(rates: (number | undefined)[]): string[] {
  const perSecond = rates.some((rate) => (rate ?? 0) >= 100);
  const format = (rate: number) =>
    perSecond ? `${compact(rate < 10 ? rate : Math.round(rate))}/s` : `${compact(Math.round(rate * 60))}/min`;
  return rates.map((rate) => (rate === undefined ? "–" : format(rate)));
}

export const plural = (n: string | number, one: string, many = `${one}s`) => `${count(n)} ${num(n) === 1 ? one : many}`;

export function bytes(value: string | number | undefined): string {
  let n = num(value);
  for (const unit of ["B", "KiB", "MiB", "GiB"]) {
    if (n < 1024) return `${n < 10 && unit !== "B" ? n.toFixed(1) : Math.round(n)} ${unit}`;
    n /= 1024;
  }
  return `${n.toFixed(1)} TiB`;
}

const units: [number, string][] = [
  [86400, "d"],
  [3600, "h"],
  [60, "min"],
  [1, "s"],
];

/** Two units at most: 2 min 5 s, 340 ms. */
export function duration(seconds: number): string {
  if (seconds < 0.0005) return "0 ms";
  if (seconds < 0.9995) return `${seconds < 0.01 ? (seconds * 1000).toFixed(1) : Math.round(seconds * 1000)} ms`;
  if (seconds < 10) return `${(Math.round(seconds * 10) / 10).toString()} s`;
  const whole = Math.round(seconds);
  const i = units.findIndex(([size]) => whole >= size);
  const [size, unit] = units[i] ?? [1, "s"];
  const rest = units[i + 1];
  const first = `${Math.floor(whole / size)} ${unit}`;
  const second = rest && Math.floor((whole % size) / rest[0]);
  return second && whole < 10 * 86400 ? `${first} ${second} ${rest[1]}` : first;
}

/** A duration with one unit, where space is limited. It is rounded, and between one and two units it uses the smaller one: 90 min. */
export function brief(seconds: number): string {
  if (seconds < 10) return duration(seconds);
  const [size, unit] = units.find(([size]) => seconds >= 1.95 * size || (seconds >= 0.99 * size && seconds < 1.05 * size)) ?? [1, "s"];
  return `${Math.round(seconds / size)} ${unit}`;
}

export const fromBase64 = (base64: string) => Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));

/** Decodes a payload, and keeps a byte order mark. It returns null if the bytes are not UTF-8. */
export function decodeExactly(base64: string): string | null {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(fromBase64(base64));
  } catch {
    return null;
  }
}

/** Decodes a payload or a result for reading. It returns null if the bytes are not UTF-8. */
export const decode = (base64: string) => decodeExactly(base64)?.replace(/^\ufeff/, "") ?? null;

/** Data that a client has encrypted begins with the byte F5 and "rowlock". */
export const isEncrypted = (base64: string) => base64.startsWith("9XJvd2xvY2");

/** A reference to a value that a codec has stored elsewhere continues with the version byte 02, and ends with the name of the object. */
export const isStoredElsewhere = (base64: string) => base64.startsWith("9XJvd2xvY2sC");

export function encode(text: string): string {
  let raw = "";
  for (const b of new TextEncoder().encode(text)) raw += String.fromCharCode(b);
  return btoa(raw);
}

/** Quotes a string for a CEL expression. */
export const quote = (text: string) => JSON.stringify(text);

export const words: Record<string, string> = {
  scheduled: "Scheduled",
  blocked: "Blocked",
  pending: "Pending",
  waiting: "Waiting",
  running: "Running",
  retrying: "Retrying",
  completed: "Completed",
  cancelled: "Cancelled",
  dead_letter: "Dead letter",
  failed: "Failed",
  attempts_exhausted: "All attempts failed",
  expired: "Expired or gave up",
  poison: "Its workers crashed",
  dependency_failed: "A dependency failed",
  sleeping: "Sleeping",
  waiting_for_signal: "Waiting for signal",
  waiting_for_children: "Waiting for children",
  parent_cancelled: "Its parent was cancelled",
  grace_expired: "Its grace period ended",
  timed_out: "Timed out",
  not_needed: "Not needed",
  superseded: "Superseded by the next tick",
  replaced: "Replaced by another task",
  waiting_canary: "Waiting for the canary",
  done: "Done",
  aborted: "Aborted",
  stopped: "Stopped",
  succeeded: "Succeeded",
  incomplete: "Incomplete",
  never: "Will never run",
  not_kept: "No longer kept",
  unknown: "Unknown",
  open: "Open",
  closed: "Closed",
  ended: "Ended",
  fired: "Fired",
  skipped: "Skipped",
  missed: "Missed",
  queued: "Queued",
};
export const word = (code: string) => words[code] ?? code.replaceAll("_", " ");
/** The reason of a dead letter in words. If the task is at hand, whyDead is more exact. */
export const died = (reason: string) => (reason === "failed" ? "Failed permanently" : word(reason));

/** Quotes text as one word of a command that the user copies into a shell. */
export function shellWord(text: string): string {
  return /^[\w/.:,@+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
