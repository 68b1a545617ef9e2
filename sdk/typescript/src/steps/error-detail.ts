// Records an error of the deprecated `steps.step`, and rebuilds it for a replay. This format is stored in journals, and is frozen.
import { EventEmitter } from "node:events";
import { types } from "node:util";
import { PartialError, RowlockError } from "../errors.js";
import { decodeRecorded, encodeRecorded } from "../values/recorded.js";
import { truncate } from "../values/text.js";
import { OUTCOME, Permanent, RetryAfter, Stopped } from "../worker/outcome.js";
import { CLASSES, StepTimeout } from "./errors.js";
import { MAX_PLAIN_DETAIL } from "./store.js";

interface Detail {
  /** The error's name. */
  type?: string;
  message?: string;
  code?: string | number;
  /** The names of its class and their ancestors. */
  classes?: string[];
  /** Its effect on the attempt, as for `Permanent`. */
  outcome?: string;
  fields?: Record<string, unknown>;
  /** The fields that are errors, including `cause`. */
  causes?: Record<string, Detail>;
  members?: Detail[];
  /** Present instead of the above if the thrown value is not an error. */
  thrown?: { value?: unknown };
  /** How many calls of the step have failed, if more than one. */
  calls?: number;
}

/** Limits that are tried in turn until an error fits. */
const LIMITS = [
  { depth: 12, width: 1000, text: MAX_PLAIN_DETAIL },
  { depth: 5, width: 50, text: 2000 },
  { depth: 3, width: 30, text: 300 },
  { depth: 1, width: 20, text: 200 },
  { depth: 0, width: 0, text: 200 },
];
/** Bounds the work for an error that refers to a large graph of objects. */
const MAX_VALUES = 5_000;
/** The errors of HTTP clients include their requests. */
const CREDENTIALS = /^((proxy-)?authorization|(set-)?cookie|(x-)?api-key|auth)$/i;
const KNOWN: ErrorClass[] = [
  ...[EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError, AggregateError, DOMException],
  ...[Permanent, RetryAfter, Stopped, StepTimeout, RowlockError, PartialError],
];
const POLICY = { strictValues: undefined, warn: (): void => {} };

/** Encodes a thrown value. It never throws: parts that are too large or are not data are left out. */
export function encodeError(error: unknown, calls = 1): Uint8Array {
  for (const limits of LIMITS) {
    try {
      const detail = new Describer(limits).error(error, limits.depth);
      const bytes = encodeRecorded(calls > 1 ? { ...detail, calls } : detail, "an error", POLICY);
      if (bytes.length <= MAX_PLAIN_DETAIL) return bytes;
    } catch {} // a getter threw
  }
  return new Uint8Array();
}

/** Rebuilds a thrown value, or returns undefined if the bytes do not describe one. */
export function decodeError(
  bytes: Uint8Array,
  classes: readonly ErrorClass[] = [],
): { error: unknown; calls: number } | undefined {
  try {
    const detail = decodeRecorded(bytes) as Detail;
    if (typeof detail.message !== "string" && !detail.thrown) return undefined;
    return { error: rebuild(detail, [...KNOWN, ...classes]), calls: detail.calls ?? 1 };
  } catch {
    return undefined;
  }
}

function isError(value: unknown): value is Error & Record<string | symbol, unknown> {
  return types.isNativeError(value) || value instanceof Error;
}

/** Copies errors and their fields within limits. */
class Describer {
  readonly #ancestors = new Set<unknown>();
  #values = 0;

  constructor(private readonly limits: (typeof LIMITS)[number]) {}

  error(e: unknown, depth: number): Detail {
    if (!isError(e)) return { thrown: { value: this.#data(e, depth) } };
    if (++this.#values > MAX_VALUES) throw new RangeError("the error is too large");
    const { code, errors, [OUTCOME]: outcome } = e;
    const detail: Detail = { type: this.#text(e.name), message: this.#text(e.message), classes: classNames(e) };
    if (typeof code === "string" || Number.isFinite(code)) detail.code = this.#data(code, 0) as string | number;
    if (typeof outcome === "string") detail.outcome = outcome;
    if (depth === 0) return detail;
    this.#ancestors.add(e);
    const isGroup = Array.isArray(errors) && (!Object.keys(e).includes("errors") || errors.some(isError));
    if (isGroup) detail.members = errors.slice(0, this.limits.width).map((m) => this.error(m, depth - 1));
    const fields: [string, unknown][] = [];
    const causes: [string, Detail][] = [];
    for (const key of new Set(["cause", ...Object.keys(e).slice(0, this.limits.width)])) {
      const value = e[key];
      if (key === "stack" || (key === "errors" && isGroup) || CREDENTIALS.test(key)) continue;
      if (!isError(value)) fields.push([key, this.#data(value, depth - 1)]);
      else if (!this.#ancestors.has(value)) causes.push([key, this.error(value, depth - 1)]);
    }
    this.#ancestors.delete(e);
    return { ...detail, fields: Object.fromEntries(fields), causes: Object.fromEntries(causes) };
  }

  /** Returns a copy that can be recorded, or undefined. */
  #data(value: unknown, depth: number): unknown {
    if (typeof value === "string") return value.slice(0, this.limits.text);
    if (typeof value === "number") return Number.isFinite(value) ? value : undefined;
    if (typeof value === "function" || typeof value === "symbol") return undefined;
    if (typeof value !== "object" || value === null) return value;
    if (types.isDate(value)) return Number.isNaN(value.getTime()) ? undefined : value;
    if (types.isUint8Array(value)) return value.length <= this.limits.text ? value : undefined;
    if (depth === 0 || this.#ancestors.has(value) || value instanceof EventEmitter) return undefined;
    if (++this.#values > MAX_VALUES) throw new RangeError("the error is too large");
    this.#ancestors.add(value);
    const copy = Array.isArray(value)
      ? Array.from(value.slice(0, this.limits.width), (v) => this.#data(v, depth - 1) ?? null)
      : Object.fromEntries(this.#entries(value).map(([key, v]) => [key, this.#data(v, depth - 1)]));
    this.#ancestors.delete(value);
    return copy;
  }

  #entries(value: object): [string, unknown][] {
    const all = Object.entries(isError(value) ? { ...value, name: value.name, message: value.message } : value);
    return all.filter(([key]) => key !== "toJSON" && !CREDENTIALS.test(key)).slice(0, this.limits.width);
  }

  #text(value: unknown): string {
    return truncate(String(value), this.limits.text);
  }
}

function rebuild(detail: Detail, known: readonly ErrorClass[]): unknown {
  if (detail.thrown) return detail.thrown.value;
  const { type, message, code, outcome, members, classes = [], fields = {}, causes = {} } = detail;
  const error = new Error(message);
  const define = (key: string | symbol, value: unknown, enumerable = key !== "cause"): void =>
    void Object.defineProperty(error, key, { value, enumerable, writable: true, configurable: true });
  for (const type of known) adopt(error, classes, type);
  adoptLater(error, classes);
  if (type !== undefined) define("name", type, false);
  if (code !== undefined) define("code", code, false);
  if (outcome) define(OUTCOME, outcome);
  if (members)
    define(
      "errors",
      members.map((m) => rebuild(m, known)),
      false,
    );
  for (const [key, value] of Object.entries(fields)) define(key, value);
  for (const [key, cause] of Object.entries(causes)) define(key, rebuild(cause, known));
  error.stack = `${type}: ${message}\n    (replayed from the journal)`;
  return error;
}

// Gives a rebuilt error the class of the original. A journal has only the names of classes, and a worker that has never seen the error
// thrown must take the same path as one that has. So the class is taken from the handler's own `instanceof` test: subclasses of Error
// inherit its Symbol.hasInstance, which is defined when the first error of an unknown class is rebuilt. It changes no other result.

/** A class of errors. Its constructor is never called. */
export type ErrorClass = { readonly prototype: object };

const MAX_CLASSES = 16;

/** Returns the names of the classes that an object inherits from, the most specific first, without Error and Object. */
function classNames(value: object): string[] {
  const names: string[] = [];
  for (let p = Object.getPrototypeOf(value); p && names.length < MAX_CLASSES; p = Object.getPrototypeOf(p)) {
    const name = Object.hasOwn(p, "constructor") ? String(p.constructor?.name) : "Object";
    if (name !== "Error" && name !== "Object") names.push(name);
  }
  return names;
}

/** Makes an error an instance of a class if the original was one, and reports whether it was. `recorded` is from `classNames`. */
function adopt(error: object, recorded: readonly string[], { prototype }: ErrorClass): boolean {
  const names = classNames(Object.create(prototype));
  const offset = recorded.length - names.length;
  if (names.length === 0 || !names.every((name, i) => name === recorded[offset + i])) return false;
  if (names.length > classNames(error).length) Reflect.setPrototypeOf(error, prototype);
  return true;
}

/** Lets `instanceof` adopt the recorded classes that an error still lacks. */
function adoptLater(error: object, recorded: readonly string[]): void {
  if (classNames(error).length >= recorded.length) return;
  Object.defineProperty(error, CLASSES, { value: recorded });
  const inherited = Error[Symbol.hasInstance];
  if (CLASSES in inherited) return;
  function hasInstance(this: ErrorClass, value: unknown): boolean {
    if (inherited.call(this, value)) return true;
    if (typeof value !== "object" || value === null || !Object.hasOwn(value, CLASSES)) return false;
    return adopt(value, (value as { [CLASSES]: string[] })[CLASSES], this);
  }
  const value = Object.assign(hasInstance, { [CLASSES]: true });
  Reflect.defineProperty(Error, Symbol.hasInstance, { value, configurable: true });
}
