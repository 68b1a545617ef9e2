import { inspect } from "node:util";
import type { CallOptions, Logger } from "./call.js";
import { RowlockError } from "./errors.js";

/** Bounds the memory for warnings that were already given. */
const MAX_WARNINGS = 1000;

type Warner = Pick<Logger, "warn">;

/**
 * Returns a check for an options object. It logs each unknown option once. It throws for those in `misleading`, which other libraries
 * have and whose silent omission would give a wrong result; their values say what to do instead.
 */
export function optionCheck<T>(
  what: string,
  known: Record<keyof T, true>,
  misleading: Record<string, string> = {},
): (options: object | undefined, logger: Warner) => void {
  return (options, logger) => checkOptions(what, known, options, logger, misleading);
}

function checkOptions(
  what: string,
  known: object,
  options: unknown,
  logger: Warner,
  misleading?: Record<string, string>,
): void {
  if (!checkShape(options, what, logger)) return;
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || Object.hasOwn(known, name)) continue;
    const problem = `${what} has no option ${JSON.stringify(name)}`;
    if (misleading && Object.hasOwn(misleading, name))
      throw new RowlockError("invalid", `${problem}: ${misleading[name]}`);
    warnOnce(logger, `${problem}, so it is ignored; ${choices(known)}`);
  }
}

/** Reports whether an argument asks for a dry run. */
export function wantsDryRun(argument: unknown): boolean {
  return isRecord(argument) && "dryRun" in argument && Boolean(argument.dryRun);
}

/** Returns the error for a dry run of a call that changes existing tasks. Its other unknown options are only logged. */
export function noDryRun(call: string): RowlockError {
  const advice = "operations.count previews a bulk operation";
  return new RowlockError("invalid", `${call} has no option "dryRun", so nothing was changed: ${advice}`);
}

/**
 * Returns the check for a call that deletes, purges, prunes or backfills. Such a call would do more than was asked if it ignored a
 * filter or a dry run, so the check throws for every unknown option that has a value.
 */
export function destructiveCheck<T>(
  what: string,
  known: Record<keyof T, true>,
  advice: Record<string, string> = {},
): (options: unknown) => void {
  const check = strictCheck<T>(what, known, advice);
  const hasValue = ([, value]: [string, unknown]) => value !== undefined && value !== null;
  return (options) => check(isRecord(options) ? Object.fromEntries(Object.entries(options).filter(hasValue)) : options);
}

/** Like `destructiveCheck`, but it also throws for an unknown option without a value, which may be a misspelled filter. */
export function strictCheck<T>(
  what: string,
  known: Record<keyof T, true>,
  advice: Record<string, string> = {},
): (options: unknown) => void {
  return (options) => {
    if (options === undefined || options === null) return;
    if (!isRecord(options)) throw new RowlockError("invalid", `${what} takes an object, not ${inspect(options)}`);
    for (const name of Object.keys(options)) {
      if (Object.hasOwn(known, name)) continue;
      const remedy = Object.hasOwn(advice, name) ? advice[name] : choices(known);
      throw new RowlockError(
        "invalid",
        `${what} has no option ${JSON.stringify(name)}, so nothing was changed: ${remedy}`,
      );
    }
  };
}

function choices(known: object): string {
  const names = Object.keys(known).join(", ");
  return names ? `the options are ${names}` : "it takes none";
}

/** Reports whether a value is an object of properties, and not a Date, an array or the like. */
export function isRecord(value: unknown): value is object {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** Reports whether a value can hold options. It logs one that cannot, such as a number or a Map, unless it is absent. */
export function checkShape(options: unknown, what: string, logger: Warner): options is object {
  if (options === undefined || options === null) return false;
  if (typeof options === "object" && !(Symbol.iterator in options)) return true;
  const found = typeof options === "object" ? options.constructor?.name : typeof options;
  warnOnce(logger, `${what} takes an object with options, so a value of type ${found} is ignored`);
  return false;
}

/** Logs an argument that a call does not use. Types prevent it, but JavaScript programs have none. */
export function checkUnused(argument: unknown, call: string, advice: string, logger: Warner): void {
  if (argument !== undefined) warnOnce(logger, `the last argument of ${call} is ignored: ${advice}`);
}

const warned = new WeakMap<Warner, Set<string>>();

/** Logs a message, unless the logger has already received it. */
export function warnOnce(logger: Warner, message: string): void {
  const messages = warned.get(logger) ?? new Set();
  if (messages.has(message) || messages.size >= MAX_WARNINGS) return;
  warned.set(logger, messages.add(message));
  logger.warn(`rowlock: ${message}`);
}

export const CALL_OPTIONS: Record<keyof CallOptions, true> = { signal: true, requestId: true };
const NO_OPTIONS = {};

export const PER_TASK = "pass it for each task, as in type.of(payload, options)";

/** Returns the check for a call that enqueues several tasks. */
export function severalTasksCheck(call: string): ReturnType<typeof optionCheck> {
  const misleading = { delay: PER_TASK, runAt: PER_TASK, queue: PER_TASK, priority: PER_TASK };
  return optionCheck<CallOptions>(call, CALL_OPTIONS, misleading);
}

/** Checks the options of a call that has only those of every request. */
export function checkRequest(call: string, options: CallOptions, logger: Warner): void {
  checkOptions(call, CALL_OPTIONS, options, logger);
}

/** Checks the surplus arguments of a call that has no options. */
export function checkNone(call: string, [options]: readonly object[], logger: Warner): void {
  checkOptions(call, NO_OPTIONS, options, logger);
}

/** Returns the part of some options that concerns the request. */
export function callOptions({ signal, requestId }: CallOptions): CallOptions {
  return { signal, requestId };
}
