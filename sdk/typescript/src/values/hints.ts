// A payload is plain JSON or raw bytes, so that filters and workers in other languages can read it. Type hints say which of its values
// were dates, bigints or bytes. They travel in the task's labels: as JSON, or encrypted and in base64 if they name keys of an encrypted
// payload. This format is stored with tasks: extend it, but never change it. The Go client encrypts hints too, for the outbox.
import { type Codec, payloadSubject } from "../codec.js";
import { RowlockError } from "../errors.js";
import { headerOf } from "../keyring.js";

/** The types that JSON lacks and that hints restore. */
export type HintType = "date" | "bigint" | "bytes" | "buffer";

/** The location of a value: object keys and array indexes. `null` matches every element of an array. */
export type Path = readonly (string | number | null)[];

export type Hints = Partial<Record<HintType, Path[]>>;

const LABEL = "rowlock.types";
/** The subject of encrypted hints. It omits the kind, because the task of a failure handler inherits the labels. */
export const HINTS_SUBJECT: string = payloadSubject(LABEL);
/** The server's limit for the value of one label. Longer hints continue in `rowlock.types.1`, and so on. */
const LABEL_BYTES = 256;
const MAX_LABELS = 8;
/** The server's limit for the number of labels of one task. */
const TASK_LABELS = 32;
const TIMESTAMP = /^(\d{4}|[+-]\d{6})-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;

function labelName(index: number): string {
  return index === 0 ? LABEL : `${LABEL}.${index}`;
}

/** Returns the labels that carry hints, or their `sealed` form. It throws `invalid` if they do not fit beside the task's own labels. */
export function hintLabels(hints: Hints, what: string, own: object = {}, sealed?: string): Record<string, string> {
  // Escaped to ASCII, the text can be split anywhere.
  const json = JSON.stringify(hints).replace(/[^ -~]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
  const text = sealed ?? json;
  if (json.length > MAX_LABELS * LABEL_BYTES || text.length > (TASK_LABELS - Object.keys(own).length) * LABEL_BYTES) {
    const problem = `${what} has dates, bigints or bytes under too many different keys to keep their types`;
    throw new RowlockError("invalid", `${problem}: use an array, strings or fewer labels`);
  }
  const labels: Record<string, string> = {};
  for (let i = 0; i * LABEL_BYTES < text.length; i++)
    labels[labelName(i)] = text.slice(i * LABEL_BYTES, (i + 1) * LABEL_BYTES);
  return labels;
}

/**
 * Returns hints encrypted and in base64, if they name keys of a payload that is encrypted. `payload` is in base64 too. It takes equally
 * many turns either way, so that concurrent enqueues keep their order.
 */
export async function sealHints(codec: Codec, hints: Hints | undefined, payload: string): Promise<string | undefined> {
  const isKey = (step: unknown): boolean => typeof step === "string";
  const isSecret = hints && isEncrypted(payload) && Object.values(hints).flat(2).some(isKey);
  const encoded = await (isSecret && codec.encode(HINTS_SUBJECT, Buffer.from(JSON.stringify(hints))));
  const sealed = encoded && Buffer.from(encoded).toString("base64");
  return sealed && isEncrypted(sealed) ? sealed : undefined;
}

function isEncrypted(base64: string): boolean {
  return headerOf(Buffer.from(base64.slice(0, 16), "base64")) !== "";
}

/** Separates a task's labels into the user's labels and the text of the hints, which `readHints` reads. */
export function splitLabels(all: Readonly<Record<string, string>> = {}): {
  labels: Record<string, string>;
  hints: string;
} {
  const labels = { ...all };
  let hints = "";
  for (let i = 0; labels[labelName(i)] !== undefined; i++) {
    hints += labels[labelName(i)];
    delete labels[labelName(i)];
  }
  return { labels, hints };
}

/** Returns those of a task's labels that carry its hints. */
export function hintLabelsOf(all: Readonly<Record<string, string>> = {}): Record<string, string> {
  const { labels } = splitLabels(all);
  return Object.fromEntries(Object.entries(all).filter(([name]) => !Object.hasOwn(labels, name)));
}

/** Parses hints, and ignores malformed ones. It throws the codec's error if it cannot decrypt them. */
export async function readHints(codec: Codec, text: string): Promise<Hints | undefined> {
  if (text === "") return undefined;
  const plain = isEncrypted(text) && (await codec.decode(HINTS_SUBJECT, Buffer.from(text, "base64")));
  try {
    const hints = JSON.parse(plain ? Buffer.from(plain).toString() : text) as Hints;
    return Object.values(hints).every((paths) => paths.every(Array.isArray)) ? hints : undefined;
  } catch {
    return undefined;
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
