import { TextDecoder, types } from "node:util";
import { messageOf, RowlockError } from "../errors.js";
import { parseJson } from "./parse.js";

const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** Reports whether JSON.stringify would write a number that parseJson reads as another value. */
export function needsExactForm(value: unknown): boolean {
  return Object.is(value, -0) || (Number.isInteger(value) && !Number.isSafeInteger(value));
}

/** Returns what JSON.stringify must be given to write a value exactly. */
function exactForm(value: unknown): unknown {
  if (typeof value === "bigint") return JSON.rawJSON(String(value));
  if (!needsExactForm(value)) return value;
  // The exponent tells a large `number` from a bigint with the same digits.
  return JSON.rawJSON(value === 0 ? "-0" : (value as number).toExponential());
}

/** Reports whether JSON.stringify would call a value's toJSON method. */
export function hasToJSON(value: unknown): value is { toJSON(key: string): unknown } {
  return typeof value === "object" && typeof (value as { toJSON?: unknown } | null)?.toJSON === "function";
}

/** Reports whether an object inherits anything that a copy of its fields would lack. It also works for objects of other realms. */
export function hasMethods(value: object): boolean {
  for (let p = Object.getPrototypeOf(value); p !== null && p !== Object.prototype; p = Object.getPrototypeOf(p)) {
    if (Object.getPrototypeOf(p) === null && Object.hasOwn(p, "isPrototypeOf")) break; // another realm's Object.prototype
    if (Reflect.ownKeys(p).some((key) => key !== "constructor")) return true;
  }
  return false;
}

/** Calls toJSON once and with the key, as JSON.stringify does. Encoding the result calls no second toJSON, except a Date's. */
export function callToJSON(key: string, value: unknown): unknown {
  const json = hasToJSON(value) ? value.toJSON(key) : value;
  return hasToJSON(json) && !types.isDate(json) ? { ...json, toJSON: undefined } : json;
}

/**
 * Like JSON.stringify, but writes a bigint as an integer and keeps every `number` distinguishable from one. With `refuseLoss`, it throws
 * for a part whose data would be lost. `onLoss` is told of parts that JSON does not preserve.
 */
export function stringify(value: unknown, refuseLoss = false, onLoss?: (loss: Loss) => void): string | undefined {
  if (isPlain(value)) return JSON.stringify(value);
  // The runtime's own error for a cycle does not give its whole path.
  const ancestors: unknown[] = [];
  const path: string[] = [];
  function replace(this: Record<string, unknown>, key: string, converted: unknown): unknown {
    const field = this[key]; // as it was before its toJSON method was called
    const loss = onLoss && lossOf(field, this);
    if (loss) onLoss(loss);
    // A bigint stays an integer even if the program has given bigints a toJSON method.
    const json = typeof field === "object" ? converted : field;
    if (refuseLoss) checkLoss(key, json === null && types.isDate(field) ? field : json);
    if (typeof json !== "object" || json === null) return exactForm(json);
    if (types.isDate(json)) return json.toJSON(); // another toJSON returned it, so it would be written as {}
    const depth = ancestors.lastIndexOf(this) + 1;
    while (ancestors.length > depth) ancestors.pop();
    path[depth] = key;
    if (ancestors.includes(json)) throw new TypeError(`${path.slice(1, depth + 1).join(".")} is a circular reference`);
    ancestors.push(json);
    return json;
  }
  return JSON.stringify(value, replace);
}

/** Reports whether a value is data that JSON.stringify writes exactly without a replacer, which is much faster. The depth limit ends cycles. */
function isPlain(value: unknown, depth = 0): boolean {
  if (typeof value === "number") return Number.isFinite(value) && !needsExactForm(value);
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean" || value === undefined;
  if (value === null) return true;
  const prototype = Object.getPrototypeOf(value);
  if (depth > 16 || (prototype !== Object.prototype && prototype !== Array.prototype) || hasToJSON(value)) return false;
  if (Array.isArray(value) && value.includes(undefined)) return false;
  return Object.values(value).every((field) => isPlain(field, depth + 1));
}

/** What JSON does not preserve of a value: only types that a schema can restore, or its form. */
export type Loss = "types" | "form";

function lossOf(part: unknown, holder: unknown): Loss | undefined {
  if (part === undefined) return Array.isArray(holder) ? "form" : undefined;
  if (typeof part === "function" || typeof part === "symbol") return "form";
  if (typeof part === "bigint") return Number.isSafeInteger(Number(part)) ? "types" : undefined;
  if (typeof part !== "object" || part === null || Array.isArray(part)) return undefined;
  if (types.isDate(part) || types.isUint8Array(part)) return "types";
  return hasMethods(part) || hasToJSON(part) ? "form" : undefined;
}

/** Throws for a value that JSON writes as `null` or `{}` although it holds data. */
function checkLoss(key: string, value: unknown): void {
  let found: string | undefined;
  if (typeof value === "number") {
    if (!Number.isFinite(value)) found = String(value);
  } else if (types.isDate(value)) {
    if (Number.isNaN(value.getTime())) found = "an invalid Date";
  } else if (typeof value === "object" && value !== null && "size" in value) {
    if (types.isMap(value) && value.size > 0) found = "a Map";
    if (types.isSet(value) && value.size > 0) found = "a Set";
  }
  if (found) throw new TypeError(`${key ? JSON.stringify(key) : "it"} is ${found}`);
}

type Primitive = string | number | boolean | null | undefined;
type Json = Primitive | readonly Json[] | { readonly [key: string]: Json };

/** The type in which a result without a schema arrives: a `Date` is a string, and a `bigint` is a number if it is small enough. */
export type AsJson<T> = T extends Json | Uint8Array | ((...args: never[]) => unknown)
  ? T
  : T extends bigint
    ? number | bigint
    : T extends { toJSON(): string }
      ? string
      : T extends (infer Element)[]
        ? Element[] extends T
          ? AsJson<Element>[] // unlike a mapped type, this is evaluated lazily, so T can be recursive
          : FieldsAsJson<T>
        : T extends object
          ? FieldsAsJson<T>
          : T;

type FieldsAsJson<T> = { [K in keyof T]: AsJson<T[K]> };

/**
 * Encodes a result by the rules of JSON.stringify, which may change its type. Bytes are copied, and undefined is empty. It throws
 * `invalid` for NaN, Infinity, an invalid Date, and a Map or Set that is not empty.
 */
export function bytesOf(value: unknown, what: string): { bytes: Uint8Array; loss?: Loss | undefined } {
  if (value === undefined) return { bytes: new Uint8Array() };
  if (types.isUint8Array(value)) return { bytes: new Uint8Array(value), loss: "types" };
  let text: string | undefined;
  let loss: Loss | undefined;
  try {
    text = stringify(value, true, (found) => {
      if (loss !== "form") loss = found;
    });
  } catch (cause) {
    throw new RowlockError("invalid", `${what} can't be written as JSON: ${messageOf(cause)}`, { cause });
  }
  if (text === undefined)
    throw new RowlockError("invalid", `${what} is a ${typeof value}, which JSON cannot represent`);
  return { bytes: Buffer.from(text), loss };
}

/** Decodes bytes of unknown origin: as JSON, else as text, else not at all. Empty bytes are undefined. */
export function contentOf(bytes: Uint8Array): unknown {
  if (bytes.length === 0) return undefined;
  let text: string;
  try {
    text = UTF8.decode(bytes);
  } catch {
    return bytes;
  }
  try {
    return parseJson(text);
  } catch {
    return text;
  }
}

/** Stored in place of a result that cannot be encoded. It is not JSON, so no encoded value equals it. The other SDKs know it too. */
export const DROPPED: Uint8Array = Buffer.from("[dropped: the result could not be encoded]");

/** Reports whether a result's bytes are `DROPPED`. */
export function isDropped(bytes: unknown): boolean {
  return types.isUint8Array(bytes) && Buffer.compare(bytes, DROPPED) === 0;
}

/** Returns the error for reading a dropped result. */
export function droppedError(task: string): RowlockError {
  return new RowlockError(
    "task_failed",
    `the result of ${task} was dropped, because it was too large or could not be encoded`,
  );
}
