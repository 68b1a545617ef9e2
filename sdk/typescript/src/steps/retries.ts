// While a step waits for a retry, its entry is failed and has the number of the attempt, and there is a sleep, marked as a backoff,
// whose name ends in RETRY_SUFFIX. The write that records the value or the final failure removes the sleep. All SDKs use this form.
// A stored entry may lack the number. Its error then starts with "attempt N failed: ".
import { type ApiBackoff, exponentialDelay } from "../options.js";
import type { Journal } from "./journal.js";
import { type Entry, isBackoff, RETRY_SUFFIX, type Write } from "./store.js";

/** In seconds. */
const SHORTEST_DELAY = 0.001;
const LONGEST_DELAY = 100 * 365 * 86_400;

/** Returns the sleep of a step that waits for a retry. */
export function retrySleep(journal: Journal, name: string): Entry | undefined {
  const sleep = journal.get("sleep", name + RETRY_SUFFIX);
  return sleep && isBackoff(sleep) ? sleep : undefined;
}

/** Returns the entries that a step's value or last failure replaces. */
export function entriesOf(journal: Journal, name: string): Entry[] {
  return [journal.get("step", name), retrySleep(journal, name)].filter((e) => e !== undefined);
}

/** Returns the number of the step's attempt that has just run. */
export function attemptOf(journal: Journal, name: string): number {
  const entry = journal.get("step", name);
  return (entry?.attempt ?? Number(/^attempt (\d+) failed: /.exec(entry?.error ?? "")?.[1] ?? 0)) + 1;
}

/** Records a failed attempt of a step that has more, and returns the sleep until the next. */
export async function scheduleRetry(
  journal: Journal,
  name: string,
  failure: Write,
  backoff: ApiBackoff,
  retryAfter: number,
): Promise<Entry> {
  const attempt = attemptOf(journal, name);
  const delay = Math.min(Math.max(delayAfter(attempt, backoff), retryAfter / 1000, SHORTEST_DELAY), LONGEST_DELAY);
  const previous = journal.get("step", name);
  // The sleep comes first, because a failure without it is final.
  const old = journal.get("sleep", name + RETRY_SUFFIX);
  const sleep = await journal.write(
    { kind: "sleep", name: name + RETRY_SUFFIX, seconds: delay, backoff: true },
    old && [old],
  );
  const requested = retryAfter > 0 && { delay_requested: true };
  await journal.write({ ...failure, attempt, ...requested }, previous && [previous]);
  return sleep;
}

/** Returns the seconds to wait after a number of failures, as the server computes them for tasks. */
function delayAfter(failures: number, backoff: ApiBackoff): number {
  const { delays_seconds = [] } = backoff;
  if (delays_seconds.length > 0) return delays_seconds[Math.min(failures, delays_seconds.length) - 1] ?? 0;
  return (exponentialDelay(failures, backoff) * (1 + Math.random())) / 2;
}
