// A payload is plain JSON or raw bytes, so that filters and workers in other languages can read it. Type hints say which of its values
// were dates, bigints or bytes. They travel in the task's labels. This format is stored with tasks: extend it, but never change it.
import { RowlockError } from "../errors.js";

/** The types that JSON lacks and that hints restore. */
export type HintType = "date" | "bigint" | "bytes" | "buffer";

/** The location of a value: object keys and array indexes. `null` matches every element of an array. */
export type Path = readonly (string | number | null)[];

export type Hints = Partial<Record<HintType, Path[]>>;

const LABEL = "rowlock.types";
/** The server's limit for the value of one label. Longer hints continue in `rowlock.types.1`, and so on. */
const LABEL_BYTES = 256;
const MAX_LABELS = 8;
/** The server's limit for the number of labels of one task. */
const TASK_LABELS = 32;
const TIMESTAMP = /^(\d{4}|[+-]\d{6})-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;

function labelName(index: number): string {
  return index === 0 ? LABEL : `${LABEL}.${index}`;
}

/** Returns the labels that carry hints. It throws `invalid` if the hints do not fit beside the task's own labels. */
export function hintLabels(hints: Hints, what: string, own: object = {}): Record<string, string> {
  // Escaped to ASCII, the text can be split anywhere.
  const text = JSON.stringify(hints).replace(/[^ -~]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
  if (text.length > Math.min(MAX_LABELS, TASK_LABELS - Object.keys(own).length) * LABEL_BYTES) {
    const problem = `${what} has dates, bigints or bytes under too many different keys to keep their types`;
    throw new RowlockError("invalid", `${problem}: use an array, strings or fewer labels`);
  }
  const labels: Record<string, string> = {};
  for (let i = 0; i * LABEL_BYTES < text.length; i++)
    labels[labelName(i)] = text.slice(i * LABEL_BYTES, (i + 1) * LABEL_BYTES);
  return labels;
}

/** Separates a task's labels into the user's labels and the hints. Malformed hints are ignored. */
export function splitLabels(all: Readonly<Record<string, string>> = {}): {
  labels: Record<string, string>;
  hints?: Hints;
} {
  const labels = { ...all };
  let text = "";
  for (let i = 0; labels[labelName(i)] !== undefined; i++) {
    text += labels[labelName(i)];
    delete labels[labelName(i)];
  }
  if (text === "") return { labels };
  try {
    const hints = JSON.parse(text) as Hints;
    return Object.values(hints).every((paths) => paths.every(Array.isArray)) ? { labels, hints } : { labels };
  } catch {
    return { labels };
  }
}

/** Converts the JSON form of a value back to its type. Any other value is returned unchanged. */
export function restore(type: string, value: unknown): unknown {
  if (type === "bigint") return Number.isSafeInteger(value) ? BigInt(value as number) : value;
  if (typeof value !== "string") return value;
  if (type === "date") return TIMESTAMP.test(value) && !Number.isNaN(Date.parse(value)) ? new Date(value) : value;
  if (type !== "bytes" && type !== "buffer") return value;
  const bytes = Buffer.from(value, "base64");
  if (bytes.toString("base64") !== value) return value;
  return type === "buffer" ? bytes : new Uint8Array(bytes);
}

/** Replaces, in place, the values that a path matches, and returns the root. */
export function replaceAt(root: unknown, path: Path, replace: (value: unknown) => unknown, depth = 0): unknown {
  if (depth === path.length) return replace(root);
  if (typeof root !== "object" || root === null || ArrayBuffer.isView(root)) return root;
  const parent = root as Record<string | number, unknown>;
  const step = path[depth] as Path[number];
  const isArray = Array.isArray(root);
  if (isArray === (typeof step === "string")) return root;
  for (const key of step === null ? (root as unknown[]).keys() : [step]) {
    if (Object.hasOwn(parent, key)) parent[key] = replaceAt(parent[key], path, replace, depth + 1);
  }
  return root;
}

/** Restores the hinted values of parsed JSON, in place. */
export function applyHints(json: unknown, hints: Hints): unknown {
  let root = json;
  for (const [type, paths] of Object.entries(hints)) {
    for (const path of paths) root = replaceAt(root, path, (value) => restore(type, value));
  }
  return root;
}

/** Shortens hints by replacing array indexes with a wildcard, wherever that matches no other convertible value of `json`. */
export function compact(json: unknown, hints: Hints): Hints {
  const short: Hints = {};
  for (const [type, paths] of Object.entries(hints) as [HintType, Path[]][]) {
    const groups = new Map<string, Path[]>();
    for (const path of paths) {
      const pattern = JSON.stringify(path.map((step) => (typeof step === "number" ? null : step)));
      if (groups.get(pattern)?.push(path) === undefined) groups.set(pattern, [path]);
    }
    short[type] = [...groups].flatMap(([text, group]) => {
      const pattern = JSON.parse(text) as Path;
      let matches = 0;
      replaceAt(json, pattern, (value) => {
        if (restore(type, value) !== value) matches++;
        return value;
      });
      return matches === group.length ? [pattern] : group;
    });
  }
  return short;
}
