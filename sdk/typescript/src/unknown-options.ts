// Types prevent unknown options, but JavaScript programs have none. A call that ignored an option would do something else than was asked.
import { inspect } from "node:util";
import type { CallOptions } from "./call.js";
import { RowlockError } from "./errors.js";

/** What to do instead of options that other calls or libraries have. */
type Advice = Record<string, string>;

/** Returns a check that throws `invalid` for an unknown option, unless it is undefined or null. */
export function optionCheck<T>(
  what: string,
  known: Record<keyof T, true>,
  advice?: Advice,
): (options: unknown) => void {
  return (options) => checkOptions(what, known, options, advice);
}

/** Like `optionCheck`, but it also throws for an unknown option without a value, which may be a misspelled filter. */
export function strictCheck<T>(
  what: string,
  known: Record<keyof T, true>,
  advice?: Advice,
): (options: unknown) => void {
  return (options) => checkOptions(what, known, options, advice, true);
}

function checkOptions(what: string, known: object, options: unknown, advice?: Advice, isStrict = false): void {
  if (!checkShape(options, what)) return;
  for (const name in options) {
    if (Object.hasOwn(known, name)) continue;
    const value: unknown = Reflect.get(options, name);
    if (!isStrict && (value === undefined || value === null)) continue;
    const remedy = advice && Object.hasOwn(advice, name) ? advice[name] : choices(known);
    throw new RowlockError("invalid", `${what} has no option ${JSON.stringify(name)}: ${remedy}`);
  }
}

function choices(known: object): string {
  const names = Object.keys(known).join(", ");
  return names ? `the options are ${names}` : "it takes none";
}

/** Reports whether a value is an object of properties, and not a Date, an array or the like. */
export function isRecord(value: unknown): value is object {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** Reports whether options are given. It throws for a value that cannot hold any, such as a number or a Map. */
export function checkShape(options: unknown, what: string): options is object {
  if (options === undefined || options === null) return false;
  if (Object.getPrototypeOf(options) === Object.prototype || isRecord(options)) return true; // the first is much faster
  const found = typeof options === "object" ? options.constructor?.name : typeof options;
  throw new RowlockError("invalid", `${what} takes an object with options, not a value of type ${found}`);
}

/** Throws for an argument that a call does not use. */
export function checkUnused(argument: unknown, call: string, advice: string): void {
  if (argument === undefined || argument === null) return;
  throw new RowlockError("invalid", `${call} has too many arguments: ${advice}`);
}

export const CALL_OPTIONS: Record<keyof CallOptions, true> = { signal: true, requestId: true };
const NO_OPTIONS = {};

export const PER_TASK = "pass it for each task, as in type.of(payload, options)";

/** Returns the check for a call that enqueues several tasks. */
export function severalTasksCheck(call: string): (options: unknown) => void {
  const advice = { delay: PER_TASK, runAt: PER_TASK, queue: PER_TASK, priority: PER_TASK };
  return optionCheck<CallOptions>(call, CALL_OPTIONS, advice);
}

/** Checks the options of a call that has only those of every request. */
export function checkRequest(call: string, options: CallOptions): void {
  checkOptions(call, CALL_OPTIONS, options);
}

/** Checks the surplus arguments of a call that has no options. */
export function checkNone(call: string, [options]: readonly unknown[]): void {
  checkOptions(call, NO_OPTIONS, options);
}

/** Returns the part of some options that concerns the request. */
export function callOptions({ signal, requestId }: CallOptions): CallOptions {
  return { signal, requestId };
}

/** Returns a value that must be a string that is not empty. */
export function requireName(what: string, value: unknown): string {
  if (typeof value === "string" && value !== "") return value;
  throw new RowlockError("invalid", `${what} must be a string that is not empty, not ${inspect(value)}`);
}
