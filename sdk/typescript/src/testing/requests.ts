// What the test client accepts. A field that is not listed here is refused, so that a new option is never ignored silently.

import { RowlockError } from "../errors.js";
import { enforce, validate } from "../validation.js";

/**
 * The fields of the messages inside requests. The test client acts as one worker that has every label and never dies, so
 * `require`, `sticky_key` and `max_worker_deaths` are only stored. So is `cost`, because it enforces no rates.
 */
const NEW_TASK = `queue kind former_kinds payload priority delay_seconds run_at max_attempts max_worker_deaths timeout_seconds ttl_seconds
  unique_key unique_mode unique_window_seconds debounce_max_seconds fair_key labels trace_context backoff depends_on dependencies
  on_parent_failure singleton_key ordered require sticky_key ref batch_id added_by on_failure give_up_after_seconds cost`;

const NESTED: Record<string, string> = {
  tasks: NEW_TASK,
  task: NEW_TASK,
  start: NEW_TASK,
  child: NEW_TASK,
  on_success: NEW_TASK,
  on_death: NEW_TASK,
  on_complete: NEW_TASK,
  backoff: "initial_seconds maximum_seconds multiplier delays_seconds",
  // The settings from `max_worker_deaths` on are only stored, so that a test neither waits for a rate nor loses its history.
  settings: `max_attempts timeout_seconds ttl_seconds backoff max_running key_max_running max_worker_deaths rate key_rate
    retention_seconds retention_bytes retention_tasks sticky_wait_seconds dead_letter_retention_seconds`,
  dependencies: "task_id ref when",
  on_failure: "kind queue",
  writes: `task_id token kind name value error error_detail reopen seconds until revision child mailbox candidates keep cancel confirm
    confirms_failures forget forget_prefix interrupt run stopped attempt backoff save_number delay_requested`,
};

/** Schedules fire only when they are triggered, so most of these are only stored. The servers ignore those from `revision` on. */
export const SCHEDULE = `spec task workflow batch overlap paused dry_run misfire history_ticks max_runs max_failures deadline_seconds
  skip_if_ended revision next_at next_due_at next_times queued_at live_task_ids created_at updated_at live_tasks runs failures ended
  live_workflow_ids live_batch_ids description health effective_deadline_seconds`;

/** The etag of every object. It lets a program reach its conditional write, which is refused as unsupported. */
export const UNSUPPORTED_ETAG = "unsupported";

export function unsupported(what: string): RowlockError {
  return new RowlockError(
    "invalid",
    `the test client does not support ${what}: test against 'rowlock dev', which useServer starts`,
  );
}

/** Throws if a message sets a field other than those in `accepted`, which are separated by white space. */
export function checkFields(message: object, accepted: string, route: string): void {
  const names = accepted.split(/\s+/);
  for (const [name, value] of Object.entries(message)) {
    if (!value) continue; // the default, as if it were absent
    if (!names.includes(name)) throw unsupported(`the field ${name} of ${route}`);
    const nested = NESTED[name];
    if (nested) for (const one of [value].flat()) checkFields(one, nested, route);
  }
}

/** Throws if the servers would refuse a queue's name, defaults or limits. */
export function validateQueue(
  queue: string,
  settings: { rate?: { tasks: number }; key_rate?: { tasks: number } },
): void {
  validate({ ...settings, queue, kind: "" });
  enforce(Object.entries(settings).map(([field, value]) => [Number(value) < 0, `${field} must not be negative`]));
  for (const rate of [settings.rate, settings.key_rate])
    enforce([[rate && !(rate.tasks >= 1 && rate.tasks <= 1e6), "a rate must be 1 to 1000000 tasks"]]);
}
