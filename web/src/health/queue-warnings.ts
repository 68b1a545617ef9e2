// The server's warnings about queues. They do not affect a queue's verdict.

import type { Queue } from "../schema";
import type { Health } from "./verdict";

/** A queue's warnings, in the form of verdicts. */
export const warningsOf = ({ health }: Queue): Health[] =>
  [
    { verdict: "attempts_fail", unhealthy: false, reason: health?.failing_warning ?? "" },
    { verdict: "handlers_hang", unhealthy: false, reason: health?.hung_warning ?? "" },
    { verdict: "breaker_stays_open", unhealthy: false, reason: health?.breaker_warning ?? "" },
    { verdict: "batch_failed", unhealthy: false, reason: health?.batch_warning ?? "" },
  ].filter((w) => w.reason);
