// While a step waits for a retry, its entry is failed, its error starts with "attempt N failed: ", and there is a sleep whose name ends in
// SUFFIX. The write that records the value or the final failure removes the sleep. All SDKs use this form.
import { messageOf } from "../errors.js";
import { type ApiBackoff, apiBackoff, type Backoff } from "../options.js";
import { optionCheck } from "../unknown-options.js";
import { MAX_MESSAGE, truncate } from "../values/text.js";
import { failed, Permanent } from "../worker/outcome.js";
import { StepFailed } from "./errors.js";
import type { Flow } from "./flow.js";
import { MAX_NAME } from "./journal.js";
import type { Entry } from "./store.js";

/** The retry policy of a step. */
export interface StepOptions {
  /**
   * Gives the step attempts of its own, which do not count towards the task's. The task is suspended between them. After the last one, or
   * after `Permanent`, this and every later attempt of the task throw `StepFailed`.
   */
  maxAttempts?: number | undefined;
  /** The delays between those attempts. Default: 1 s, doubling up to 1 h. */
  backoff?: Backoff | undefined;
}

export const SUFFIX = " (retry)";
/** In seconds. */
const SHORTEST_DELAY = 0.001;
const LONGEST_DELAY = 100 * 365 * 86_400;

const checkOptions = optionCheck<StepOptions>(
  "a step",
  { maxAttempts: true, backoff: true },
  { attempts: "use maxAttempts", retries: "use maxAttempts" },
);

/** The retries of one step. Its methods are called within the step's operation. */
export class Retries {
  private constructor(
    private readonly flow: Flow,
    private readonly name: string,
    private readonly maxAttempts: number,
    private readonly backoff: ApiBackoff,
  ) {}

  /** Validates the options of a step, and returns undefined if it has no retries of its own. */
  static of(flow: Flow, name: string, options: StepOptions): Retries | undefined {
    try {
      checkOptions(options, console);
      if (options.maxAttempts === undefined && options.backoff === undefined) return undefined;
      const { maxAttempts = 0 } = options;
      const backoff = apiBackoff(options.backoff) ?? {};
      const limit = MAX_NAME - SUFFIX.length;
      if (!Number.isInteger(maxAttempts) || maxAttempts < 1)
        throw new Error("retries require maxAttempts of at least 1");
      if (!((backoff.multiplier ?? 1) >= 1)) throw new Error("a backoff requires a multiplier of at least 1");
      if (Buffer.byteLength(name) > limit) throw new Error(`with retries, the name is limited to ${limit} bytes`);
      return new Retries(flow, name, maxAttempts, backoff);
    } catch (e) {
      return flow.journal.abort(new Permanent(`step ${JSON.stringify(name)}: ${messageOf(e)}`));
    }
  }

  /** Returns the entries that the step's value or final failure replaces. */
  entries(): Entry[] {
    return [this.flow.journal.get("step", this.name), this.#sleep()].filter((e) => e !== undefined);
  }

  /** Resolves if a step with a failed entry is due to run again. */
  async due(entry: Entry): Promise<void> {
    const sleep = this.#sleep();
    if (!sleep) throw this.#finalFailure(entry.error ?? "");
    if (sleep.state === "pending") await this.flow.wait([sleep], false);
  }

  /** Records the error of the step's function. It then waits for the retry, or throws the final failure. */
  async fail(thrown: unknown, seconds: number): Promise<never> {
    const { flow, name } = this;
    const { journal } = flow;
    const outcome = failed(thrown);
    if (outcome.kind !== "failed") {
      journal.release("step", name);
      throw thrown;
    }
    const previous = journal.get("step", name);
    const attempt = Number(/^attempt (\d+) failed: /.exec(previous?.error ?? "")?.[1] ?? 0) + 1;
    const message = truncate(outcome.message, MAX_MESSAGE) || "failed";
    if (outcome.permanent || attempt >= this.maxAttempts) {
      await journal.write({ kind: "step", name, error: message, seconds }, this.entries());
      throw this.#finalFailure(message);
    }
    const delay = Math.min(Math.max(this.#delay(attempt), outcome.retryAfter / 1000, SHORTEST_DELAY), LONGEST_DELAY);
    // The sleep comes first, because a failure without it is final.
    const old = this.#sleep();
    const sleep = await journal.write({ kind: "sleep", name: name + SUFFIX, seconds: delay }, old && [old]);
    const error = truncate(`attempt ${attempt} failed: ${message}`, MAX_MESSAGE);
    await journal.write({ kind: "step", name, error, seconds }, previous && [previous]);
    return flow.wait([sleep], false);
  }

  #sleep(): Entry | undefined {
    return this.flow.journal.get("sleep", this.name + SUFFIX);
  }

  #finalFailure(message: string): StepFailed {
    const cause = new Permanent(`step ${JSON.stringify(this.name)} is not retried`);
    return new StepFailed(this.name, message, { cause });
  }

  /** Returns the seconds to wait after a number of failures, as the server computes them for tasks. */
  #delay(failures: number): number {
    const { initial_seconds, maximum_seconds, multiplier = 2, delays_seconds = [] } = this.backoff;
    if (delays_seconds.length > 0) return delays_seconds[Math.min(failures, delays_seconds.length) - 1] ?? 0;
    const limited = Math.min((initial_seconds || 1) * multiplier ** (failures - 1), maximum_seconds || 3600);
    return (limited * (1 + Math.random())) / 2;
  }
}
