// Compares enqueued tasks with what a test expects.

import { types } from "node:util";

/** An asymmetric matcher of Jest, Vitest or Jasmine, such as `expect.any(String)`. */
interface Matcher {
  asymmetricMatch(value: unknown): boolean;
}

const isMatcher = (value: unknown): value is Matcher => typeof (value as Matcher)?.asymmetricMatch === "function";
const isObject = (value: unknown): value is Record<string, unknown> => typeof value === "object" && value !== null;

export function hasMatcher(value: unknown, seen = new Set<unknown>()): boolean {
  if (isMatcher(value)) return true;
  if (!isObject(value) || ArrayBuffer.isView(value) || seen.has(value)) return false;
  seen.add(value);
  return Object.values(value).some((v) => hasMatcher(v, seen));
}

/** Converts the parts of a value that contain no matcher. */
export function aroundMatchers(value: unknown, convert: (part: unknown) => unknown): unknown {
  if (isMatcher(value)) return value;
  if (!hasMatcher(value)) return convert(value);
  if (Array.isArray(value)) return value.map((v) => aroundMatchers(v, convert));
  const fields = Object.entries(value as object).filter(([, v]) => v !== undefined);
  return Object.fromEntries(fields.map(([key, v]) => [key, aroundMatchers(v, convert)]));
}

/** Reports whether a value includes the fields of another. The elements of arrays must match exactly. */
export function matches(value: unknown, wanted: unknown, exactly = false): boolean {
  if (wanted === undefined && !exactly) return true;
  if (isMatcher(wanted)) return wanted.asymmetricMatch(value);
  // Under Jest, these may have the prototypes of another realm.
  if (types.isDate(wanted)) return types.isDate(value) && value.getTime() === wanted.getTime();
  if (types.isUint8Array(wanted)) return types.isUint8Array(value) && Buffer.compare(value, wanted) === 0;
  if (Array.isArray(wanted))
    return Array.isArray(value) && value.length === wanted.length && wanted.every((v, i) => matches(value[i], v, true));
  if (!isObject(wanted) || !isObject(value)) return Object.is(value, wanted);
  if (exactly && (Array.isArray(value) || types.isDate(value))) return false;
  if (exactly && Object.keys(value).length !== Object.keys(wanted).length) return false;
  return Object.entries(wanted).every(([key, v]) => matches(value[key], v, exactly));
}
