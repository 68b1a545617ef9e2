// The steps that a worker's heartbeats name, so that an operator can see a step that hangs. Times are in milliseconds.
import type { HeldLease } from "./messages.js";
import type { StepBoard } from "./step-board.js";

/** A quicker step would end before anyone could read its name. */
const MIN_AGE = 1_000;
/** The limit of the list, in which a step counts as its name plus OVERHEAD. All SDKs use the same numbers. */
const MAX_BYTES = 128 << 10;
const OVERHEAD = 80;

interface LeaseStep {
  task_id: string;
  token: string;
  name: string;
  age_seconds: number;
}

/** Returns the oldest step of each lease. */
export function oldestSteps(board: StepBoard, leases: HeldLease[], now: number): LeaseStep[] {
  const steps: LeaseStep[] = [];
  for (const lease of leases) {
    const oldest = board.get(lease.ticket);
    if (!oldest) continue;
    const { name, began } = oldest;
    const age = Math.round(now - began);
    if (age >= MIN_AGE) steps.push({ task_id: lease.taskId, token: lease.token, name, age_seconds: age / 1000 });
  }

  steps.sort((a, b) => b.age_seconds - a.age_seconds);
  let bytes = 0;
  for (const [i, step] of steps.entries()) {
    bytes += OVERHEAD + Buffer.byteLength(step.name);
    if (bytes > MAX_BYTES) return steps.slice(0, i);
  }
  return steps;
}
