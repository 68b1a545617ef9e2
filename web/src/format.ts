// Formatting of numbers, durations and stored bytes. For times, see time.ts.

/** A 64-bit number of the API. */
export const num = (value: string | number | undefined): number => Number(value ?? 0);

const plain = new Intl.NumberFormat();
const short = new Intl.NumberFormat(undefined, { notation: "compact", maximumFractionDigits: 1 });

export const count = (value: string | number | undefined) => plain.format(num(value));
/** For tiles and axes: 12.3K instead of 12,345. */
export const compact = (value: number) => (value < 10_000 ? plain.format(Math.round(value * 10) / 10) : short.format(value));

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

/** The same for where there is little room: one unit. */
export function brief(seconds: number): string {
  if (seconds < 10) return duration(seconds);
  const [size, unit] = units.find(([size]) => seconds >= size) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

/** What the bytes of a payload or a result say: text, if they are some. */
export function decode(base64: string): string | null {
  const raw = Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(raw);
  } catch {
    return null;
  }
}

// biome-ignore-start lint/suspicious/noControlCharactersInRegex: they are what is removed
/** What a program wrote for a terminal, without what only that understands. */
export function plainText(text: string): string {
  return text
    .replace(/\x1b(\[[0-?]*[ -/]*[@-~]|[\]P^_X][^\x07\x1b]*(\x07|\x1b\\)?|[^[\]])/g, "")
    .replace(/\r\n?/g, "\n")
    .replace(/[\x00-\x08\x0b-\x1f\x7f-\x9f]/g, "");
}
// biome-ignore-end lint/suspicious/noControlCharactersInRegex: see above

export function encode(text: string): string {
  let raw = "";
  for (const b of new TextEncoder().encode(text)) raw += String.fromCharCode(b);
  return btoa(raw);
}

export function isJSON(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** What is to be said of a payload that somebody types; "": nothing. */
export function aboutPayload(text: string): string {
  if (!text || isJSON(text)) return "";
  return /^\s*[[{]/.test(text)
    ? "This begins like JSON, but isn't: names and texts stand in double quotes, and no comma is the last."
    : "This is no JSON. The worker gets it as it is.";
}

/** Indents JSON and changes nothing else: JSON.parse would round long numbers. */
export function indent(text: string): string {
  if (!isJSON(text)) return text;
  let out = "";
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    if (token === "{" || token === "[") {
      depth++;
      out += token + line();
    } else if (token === "}" || token === "]") {
      depth--;
      out = /[{[]\s*$/.test(out) ? out.trimEnd() + token : out + line() + token;
    } else if (token === ",") out += token + line();
    else if (token === ":") out += ": ";
    else out += token;
  }
  return out;
}

/** Text within a CEL expression. */
export const quote = (text: string) => JSON.stringify(text);

export const words: Record<string, string> = {
  scheduled: "Scheduled",
  blocked: "Blocked",
  pending: "Pending",
  running: "Running",
  completed: "Completed",
  cancelled: "Cancelled",
  dead_letter: "Dead letter",
  failed: "Failed",
  attempts_exhausted: "All attempts failed",
  expired: "Expired before it started",
  poison: "Its workers died",
  dependency_failed: "A task that it waited for failed",
  not_needed: "Not needed",
  superseded: "Another took its place",
  replaced: "Another took its place",
  waiting_canary: "Waiting for the canary",
  done: "Done",
  aborted: "Aborted",
  stopped: "Stopped",
  open: "Open",
  closed: "Closed",
  ended: "Ended",
  fired: "Fired",
  skipped: "Skipped",
  missed: "Missed",
  queued: "Queued",
};
export const word = (code: string) => words[code] ?? code.replaceAll("_", " ");
/** Why a task became a dead letter. */
export const died = (reason: string) => (reason === "failed" ? "Failed permanently" : word(reason));
