// An update changes the server's own message, so that fields that this SDK does not know survive.
import type { NewBatch } from "./batches.js";
import { encodeTask } from "./enqueue/encode.js";
import { RowlockError } from "./errors.js";
import { apiOptions, checkTaskOptions, mergeOptions, type TaskOptions } from "./options.js";
import {
  ADVICE,
  type ApiSchedule,
  type ApiSettings,
  type ApiTemplate,
  apiSettings,
  expressionOf,
  isExclusion,
  type Run,
  runOfBatch,
  runOfTask,
  runOfWorkflow,
  SETTINGS,
  type Settings,
} from "./schedule-definition.js";
import type { NewTask } from "./task.js";
import { isRecord, strictCheck } from "./unknown-options.js";
import { hintLabelsOf, splitLabels } from "./values/hints.js";
import type { Graph } from "./workflows.js";

/** Options of which each can also be `null`, which restores its default. */
type Resettable<Options> = { [Name in keyof Options]?: Options[Name] | null };

/** What `Schedules.update` changes. Anything that is absent or undefined stays as it is, and `null` restores an option's default. */
export interface ScheduleChanges extends Resettable<Settings> {
  /** Replaces the times. The excluded dates stay, unless it has its own or `except` is given. */
  expression?: string | readonly string[] | undefined;
  /** Replaces the kind, the payload and those options that the new task has. */
  task?: NewTask | undefined;
  /** Changes options of a single task. Labels are added to the stored ones. */
  taskOptions?: Resettable<TaskOptions> | undefined;
  /** Replaces everything that a tick enqueues with a workflow. */
  workflow?: Graph | undefined;
  /** Replaces everything that a tick enqueues with a batch. */
  batch?: (Omit<NewBatch, "idleTimeout"> & { tasks: readonly NewTask[] }) | undefined;
}

const IN_OPTIONS = "pass it in the third argument";
const checkNames = strictCheck<ScheduleChanges>(
  "an update of a schedule",
  { ...SETTINGS, expression: true, task: true, taskOptions: true, workflow: true, batch: true },
  {
    ...ADVICE,
    paused: "call pause or resume",
    payload: "pass a task, as in type.of(payload)",
    etag: IN_OPTIONS,
    dryRun: IN_OPTIONS,
    signal: IN_OPTIONS,
  },
);

export function checkChanges(changes: ScheduleChanges): void {
  if (!isRecord(changes)) throw new RowlockError("invalid", "the changes of a schedule must be an object");
  checkNames(changes);
  const parts = [changes.task, changes.workflow, changes.batch].filter((part) => part !== undefined);
  if (parts.length > 1 || !parts.every(isRecord))
    throw new RowlockError("invalid", "an update takes at most one of task, workflow and batch, which cannot be null");
  if (changes.dialect && changes.expression === undefined)
    throw new RowlockError("invalid", "dialect requires an expression");
}

/** The fields that an option's `null` resets. */
const RESETS: Record<keyof Settings, readonly string[]> = {
  zone: ["time_zone"],
  dialect: [],
  except: [],
  jitter: ["jitter_seconds"],
  startingAt: ["start_at"],
  endingAt: ["end_at"],
  misfire: ["policy"],
  catchUp: ["catch_up_ticks"],
  misfireGrace: ["grace_seconds"],
  overlap: ["overlap"],
  keepTicks: ["history_ticks"],
  endAfterRuns: ["max_runs"],
  endAfterFailures: ["max_failures"],
  deadline: ["deadline_seconds"],
};

/** Returns everything but the tasks and the etag of a schedule after an update. */
export function settingsAfter(stored: ApiSchedule, changes: ScheduleChanges): ApiSettings {
  const { task: _task, workflow: _workflow, batch: _batch, etag: _etag, ...before } = stored;
  const given: Settings = withValues(changes);
  const reset = resetFields(RESETS, changes);
  const { spec, misfire, ...rest } = apiSettings(expressionAfter(stored.spec.expression, changes), given);
  const after = overlay(before, reset, rest) as ApiSettings;
  after.spec = overlay(stored.spec, reset, spec) as ApiSettings["spec"];
  after.misfire = overlay(stored.misfire, reset, misfire);

  // The policy `catch_up` and its number of ticks go together, so a change of only one removes the other.
  if (changes.catchUp === undefined && after.misfire.policy !== "catch_up") delete after.misfire.catch_up_ticks;
  if (changes.catchUp === null && !changes.misfire && after.misfire.policy === "catch_up") delete after.misfire.policy;
  return after;
}

/** Returns the lines of an expression after an update. Its times and its excluded dates change independently. */
function expressionAfter(stored: string, changes: ScheduleChanges): string {
  const lines = stored.split("\n");
  const { expression = lines.filter((line) => !isExclusion(line)) } = changes;
  const changed = expressionOf(expression, withValues(changes));
  if (changes.except !== undefined || changed.split("\n").some(isExclusion)) return changed;
  return [changed, ...lines.filter(isExclusion)].join("\n");
}

/** Returns what each tick enqueues after an update. The middleware sees only the tasks that the update supplies. */
export function runAfter(stored: ApiSchedule, changes: ScheduleChanges): Run {
  const run = replacement(stored, changes);
  const { taskOptions } = changes;
  if (!taskOptions) return run;
  return async (encoding) => {
    const { task } = await run(encoding);
    if (task) return { task: withOptions(task, taskOptions) };
    const advice = "replace a workflow or batch as a whole";
    throw new RowlockError("invalid", `taskOptions applies only to a single task: ${advice}`);
  };
}

function replacement(stored: ApiSchedule, { task, workflow, batch }: ScheduleChanges): Run {
  if (workflow) return runOfWorkflow(stored.workflow?.name ?? stored.name, workflow);
  if (batch) {
    const { tasks, ...callbacks } = batch;
    return runOfBatch(callbacks, tasks ?? []);
  }
  if (!task) return async () => ({ task: stored.task, workflow: stored.workflow, batch: stored.batch });
  return stored.task && task.type ? runOfMerged(stored.task, task) : runOfTask(task);
}

/** Gives a stored task the kind and payload of another, and the options that the other one has. */
function runOfMerged(stored: ApiTemplate, task: NewTask): Run {
  const queue = mergeOptions(task.type.options, task.options).queue ?? stored.queue;
  const { labels } = splitLabels(stored.labels); // the type hints describe the old payload
  return async (encoding) => {
    const encoded = await encodeTask(encoding, { ...task, options: { ...task.options, queue } });
    return { task: merged({ ...stored, labels }, ["payload", "former_kinds"], encoded) };
  };
}

const UNIQUE_FIELDS = ["unique_key", "unique_mode", "unique_window_seconds", "debounce_max_seconds"];

/** The fields of a task that an option's `null` resets. The servers refuse the other options in a schedule's single task. */
const TASK_RESETS: Partial<Record<keyof TaskOptions, readonly string[]>> = {
  priority: ["priority"],
  delay: ["delay_seconds"],
  maxAttempts: ["max_attempts"],
  maxWorkerDeaths: ["max_worker_deaths"],
  timeout: ["timeout_seconds"],
  ttl: ["ttl_seconds"],
  giveUpAfter: ["give_up_after_seconds"],
  cost: ["cost"],
  backoff: ["backoff"],
  onFailure: ["on_failure"],
  unique: UNIQUE_FIELDS,
  uniqueMode: ["unique_mode"],
  uniqueFor: ["unique_window_seconds"],
  debounce: [...UNIQUE_FIELDS, "delay_seconds"],
  fairKey: ["fair_key"],
  singleton: ["singleton_key", "ordered"],
  ordered: ["singleton_key", "ordered"],
  sticky: ["sticky_key"],
  require: ["require"],
  traceContext: ["trace_context"],
};

function withOptions(stored: ApiTemplate, changes: Resettable<TaskOptions>): ApiTemplate {
  // A misspelled option is refused even if it is null.
  checkTaskOptions(isRecord(changes) ? Object.fromEntries(Object.keys(changes).map((name) => [name, true])) : changes);
  const encoded = apiOptions(withValues(changes));
  if (changes.queue === undefined) delete encoded.queue;
  const labels = changes.labels === null ? hintLabelsOf(stored.labels) : (stored.labels ?? {});
  return merged({ ...stored, labels }, resetFields(TASK_RESETS, changes), encoded);
}

/** Like `overlay`, for a task. */
function merged(stored: ApiTemplate, reset: readonly string[], encoded: ApiTemplate): ApiTemplate {
  const replaced = encoded.singleton_key === undefined ? reset : [...reset, "ordered"];
  return { ...overlay(stored, replaced, encoded), labels: { ...stored.labels, ...encoded.labels } };
}

/** Returns a message without some fields, and with those fields of another that have a value. */
function overlay(stored: object, reset: readonly string[], changed: object): Record<string, unknown> {
  const kept = Object.entries(stored).filter(([field]) => !reset.includes(field));
  return { ...Object.fromEntries(kept), ...withValues(changed) };
}

function resetFields(table: Record<string, readonly string[]>, changes: object): string[] {
  return Object.entries(changes).flatMap(([name, value]) => (value === null ? (table[name] ?? []) : []));
}

function withValues<T extends object>(object: T): { [Name in keyof T]?: NonNullable<T[Name]> } {
  const entries = Object.entries(object).filter(([, value]) => value !== undefined && value !== null);
  return Object.fromEntries(entries) as { [Name in keyof T]?: NonNullable<T[Name]> };
}
