import { RowlockError } from "../errors.js";
import { type Path, replaceAt, restore } from "./hints.js";
import { contentOf } from "./json.js";
import { encodePayload } from "./payload.js";

/**
 * The interface of Standard Schema (https://standardschema.dev), version 1, which zod, valibot, arktype and others implement.
 * Its authors recommend declaring it locally.
 */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  readonly path?: ReadonlyArray<PropertyKey | { readonly key: PropertyKey }> | undefined;
}

/** Returns a schema's output for a value, or throws `invalid` with the location of each mismatch. */
export async function validate(schema: StandardSchema | undefined, value: unknown, what: string): Promise<unknown> {
  if (!schema) return value;
  const result = await schema["~standard"].validate(value);
  if (result.issues) throw mismatch(result.issues, what);
  return result.value;
}

/**
 * Like `validate`, for freshly decoded JSON, which it may modify. Results, and payloads from other languages, have no
 * type hints. So where the schema rejects the JSON form of a Date, a bigint or bytes, it is offered that type instead. The last resort is
 * `raw`, the bytes from which the JSON was parsed.
 */
export async function validateDecoded(
  schema: StandardSchema | undefined,
  json: unknown,
  what: string,
  raw?: Uint8Array,
): Promise<unknown> {
  if (!schema) return json;
  const first = await schema["~standard"].validate(json);
  if (!first.issues) return first.value;
  const error = mismatch(first.issues, what);
  let root = json;
  let changed = false;
  for (const issue of first.issues) {
    root = replaceAt(root, pathOf(issue), (value) => {
      const typed =
        typeof value === "object" ? bytesIn(value) : restore(typeof value === "string" ? "date" : "bigint", value);
      changed ||= typed !== value;
      return typed;
    });
  }
  const candidates = [
    ...(changed ? [root] : []),
    ...(raw && first.issues.every((issue) => !issue.path?.length) ? [raw] : []),
  ];
  for (const candidate of candidates) {
    const retry = await schema["~standard"].validate(candidate);
    if (!retry.issues) return retry.value;
  }
  throw error;
}

/**
 * Decodes a result. If its schema finds dates, bigints or bytes in it, this returns the schema's output. Otherwise it returns the result
 * as stored, even one that does not match, because the reader has not asked for validation.
 */
export async function decodeResult(schema: StandardSchema | undefined, raw: Uint8Array): Promise<unknown> {
  try {
    const typed = schema && (await validateDecoded(schema, contentOf(raw), "the result", raw));
    const { hints, change } = encodePayload(typed, "the result");
    if (hints && !change) return typed;
  } catch {}
  return contentOf(raw);
}

/** Reverses what JSON.stringify does to a Buffer or a non-empty Uint8Array. Any other value is returned unchanged. */
function bytesIn(value: object | null): unknown {
  if (value === null || Array.isArray(value) || ArrayBuffer.isView(value)) return value;
  const areBytes = (list: unknown): list is number[] =>
    Array.isArray(list) && list.every((n) => typeof n === "number" && n === (n & 0xff));
  const { type, data } = value as { type?: unknown; data?: unknown };
  if (type === "Buffer" && areBytes(data)) return Buffer.from(data);
  const list = Object.keys(value).map((_, i) => (value as Record<number, unknown>)[i]);
  return list.length > 0 && areBytes(list) ? Uint8Array.from(list) : value;
}

function pathOf({ path = [] }: Issue): Path {
  return Array.from(path, (step) => {
    const key = typeof step === "object" ? step.key : step;
    return typeof key === "number" ? key : String(key);
  });
}

function mismatch(issues: readonly Issue[], what: string): RowlockError {
  const list = Array.from(issues, (issue) => {
    const place = pathOf(issue).join(".");
    return place ? `${place}: ${issue.message}` : issue.message;
  });
  return new RowlockError("invalid", `${what} doesn't fit its schema: ${list.join("; ")}`);
}
