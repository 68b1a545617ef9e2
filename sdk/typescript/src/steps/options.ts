import { type Duration, milliseconds } from "../duration.js";
import { messageOf } from "../errors.js";
import { type ApiBackoff, apiBackoff, type Backoff } from "../options.js";
import { optionCheck } from "../unknown-options.js";
import { Permanent } from "../worker/outcome.js";
import type { ErrorClass } from "./error-classes.js";
import { type Journal, MAX_NAME } from "./journal.js";
import { RETRY_SUFFIX } from "./replay.js";

/** The options of a step. */
export interface StepOptions {
  /**
   * Gives the step attempts of its own, which do not count towards the task's. The task is suspended between them. After the last one, or
   * after `Permanent`, this and every later attempt of the task throw `StepFailed`.
   */
  maxAttempts?: number | undefined;
  /** The delays between those attempts. Default: 1 s, doubling up to 1 h. */
  backoff?: Backoff | undefined;
  /** Limits each call of the function. It then fails with `StepTimeout`, and `steps.abortSignal()` is aborted. */
  timeout?: Duration | undefined;
  /** Cancels the step: once it is aborted, the step does not start or retry, and `steps.abortSignal()` is aborted. */
  signal?: AbortSignal | undefined;
  /** Error classes to restore in a replay. Only those that are not written as `class … extends Error` must be listed. */
  errors?: readonly ErrorClass[] | undefined;
}

/** Validated options. */
export interface StepPolicy {
  /** Undefined for a step without its own attempts. */
  retries?: { maxAttempts: number; backoff: ApiBackoff };
  /** In milliseconds; 0 is none. */
  timeout: number;
}

const checkOptions = optionCheck<StepOptions>(
  "a step",
  { maxAttempts: true, backoff: true, timeout: true, signal: true, errors: true },
  { attempts: "use maxAttempts", retries: "use maxAttempts" },
);

/** Validates the options of a step that is about to run. */
export function policyOf(journal: Journal, name: string, options: StepOptions): StepPolicy {
  try {
    checkOptions(options, console);
    const timeout = options.timeout === undefined ? 0 : milliseconds(options.timeout, "timeout");
    if (options.maxAttempts === undefined && options.backoff === undefined) return { timeout };
    const { maxAttempts = 0 } = options;
    const backoff = apiBackoff(options.backoff) ?? {};
    const limit = MAX_NAME - RETRY_SUFFIX.length;
    if (!Number.isInteger(maxAttempts) || maxAttempts < 1) throw new Error("retries require maxAttempts of at least 1");
    if (!((backoff.multiplier ?? 1) >= 1)) throw new Error("a backoff requires a multiplier of at least 1");
    if (Buffer.byteLength(name) > limit) throw new Error(`with retries, the name is limited to ${limit} bytes`);
    return { retries: { maxAttempts, backoff }, timeout };
  } catch (e) {
    return journal.abort(new Permanent(`step ${JSON.stringify(name)}: ${messageOf(e)}`));
  }
}
