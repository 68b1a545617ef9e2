// What the servers report about a schedule.
import { fromApi } from "./api.js";
import { type Codec, payloadSubject } from "./codec.js";
import { RowlockError } from "./errors.js";
import { versionOf } from "./etag.js";
import type { ApiSchedule, ApiTemplate } from "./schedule-definition.js";
import { readHints, splitLabels } from "./values/hints.js";
import { failOnRead } from "./values/omitted.js";
import { decodePayload } from "./values/payload.js";

/** A snapshot of a schedule. */
export interface ScheduleInfo {
  name: string;
  spec: { expression: string; timeZone?: string; jitter: number; startAt?: Date; endAt?: Date };
  /** When it fires, in English. */
  description?: string;
  /** Set only by a put, which also logs them: input that is valid but probably unintended, such as a mistyped placeholder. */
  warnings?: string[];
  paused: boolean;
  overlap: string;
  revision: number;
  nextAt?: Date;
  nextDueAt?: Date;
  nextTimes: Date[];
  queuedAt?: Date;
  liveTasks: number;
  liveTaskIds: string[];
  runs: number;
  failures: number;
  /** Why it ended: `max_runs` or `max_failures`. */
  ended?: string;
  /** In milliseconds; 0 is none. */
  deadline?: number;
  /** Absent in a preview. */
  health?: ScheduleHealth;
  createdAt: Date;
  updatedAt: Date;
  /** What each tick enqueues. Exactly one of `task`, `workflow` and `batch` is set. */
  task?: ScheduledTask;
  workflow?: ScheduledWorkflow;
  batch?: ScheduledBatch;
  /** Which ticks fire if they are more than `grace` milliseconds late. */
  misfire: { policy: "fire_once" | "skip" | "catch_up"; catchUpTicks: number; grace: number };
  /** The values of `keepTicks`, `endAfterRuns` and `endAfterFailures`. A limit of 0 is none. */
  historyTicks: number;
  maxRuns: number;
  maxFailures: number;
  /** The token has only the viewer role, so reading a payload throws a `denied` error. */
  redacted?: boolean;
  /** Identifies this definition, for a conditional write. It is empty in a list or preview, if redacted, and below feature level 15. */
  etag: string;
  /** The owner of the file from which `rowlock apply` has stored the schedule, if any. */
  owner?: string;
}

/** A task that each tick of a schedule enqueues. Durations are in milliseconds, and 0 is the queue's default. */
export interface ScheduledTask {
  queue: string;
  kind: string;
  /** Its former kinds. */
  aliases?: string[];
  /** As in `TaskInfo`, with its placeholders. Reading it throws if it is unavailable, as in a list or without the payload key. */
  payload?: unknown;
  labels: Record<string, string>;
  priority?: number;
  delay?: number;
  maxAttempts?: number;
  maxWorkerDeaths?: number;
  timeout?: number;
  ttl?: number;
  giveUpAfter?: number;
  cost?: number;
  backoff?: { initial?: number; maximum?: number; multiplier?: number; delays?: number[] };
  onFailure?: { kind: string; queue?: string };
  uniqueKey?: string;
  uniqueMode?: string;
  uniqueWindow?: number;
  debounceMax?: number;
  fairKey?: string;
  singletonKey?: string;
  ordered?: boolean;
  stickyKey?: string;
  require?: Record<string, string>;
  traceContext?: string;
  /** Its name in a workflow, and the tasks there that it waits for. */
  ref?: string;
  dependencies?: { ref: string; when: "success" | "failure" | "any" }[];
  cancelOnParentFailure?: boolean;
}

/** A workflow that each tick of a schedule enqueues. */
export interface ScheduledWorkflow {
  name: string;
  tasks: ScheduledTask[];
}

/** A batch that each tick of a schedule creates, with its callbacks. */
export interface ScheduledBatch {
  name: string;
  tasks: ScheduledTask[];
  onSuccess?: ScheduledTask;
  onDeath?: ScheduledTask;
  onComplete?: ScheduledTask;
}

/** Whether a schedule's runs succeed. Durations are in milliseconds. */
export interface ScheduleHealth {
  /** Such as `ok`, `new`, `failing`, `overdue` or `no_worker`; see docs/reference/schedules.md. */
  verdict: string;
  /** One sentence that explains the verdict. */
  reason?: string;
  /** Whether the schedule needs attention. */
  unhealthy: boolean;
  /** The task that failed, waits or blocks. */
  taskId?: string;
  /** The newest run, which may be unfinished. */
  lastRun?: ScheduleRun;
  lastSuccess?: ScheduleRun;
  /** The median duration of recent successful runs; 0 if there are fewer than three. */
  usual: number;
  /** Whether an unfinished run or the last run is slow. */
  slow: boolean;
  /** Up to 20, newest first. */
  recentRuns: ScheduleRun[];
  /** How many ticks were skipped or missed since the last run. */
  lostTicks: number;
}

/** A run of a schedule, or a series of ticks that created none. */
export interface ScheduleRun {
  nominalAt: Date;
  /** For a run: `waiting`, `running`, `retrying`, `succeeded`, `failed`, `cancelled` or `unknown`. For a series: `skipped` or `missed`. */
  outcome: string;
  taskId?: string;
  workflowId?: string;
  batchId?: string;
  /** Milliseconds from its creation to its end, or so far. */
  duration: number;
  endedAt?: Date;
  /** Whether it succeeded only after a failure. */
  retried: boolean;
  /** Whether it took much longer than usual. */
  slow: boolean;
  /** The number of ticks in a series. */
  ticks: number;
}

/** Converts the API's schedule. `listed` is set if it is from a list. */
export async function scheduleInfo(codec: Codec, s: ApiSchedule, listed = false): Promise<ScheduleInfo> {
  const { task, workflow, batch, declared: _, ...rest } = s;
  const info = { ...fromApi(rest), ...versionOf(s) } as unknown as ScheduleInfo;
  const withheld = whyWithheld(s, listed);
  const read = (t: ApiTemplate): Promise<ScheduledTask> => scheduledTask(codec, t, withheld);
  if (task) info.task = await read(task);
  if (workflow) info.workflow = { name: workflow.name ?? "", tasks: await Promise.all(workflow.tasks.map(read)) };
  if (batch) {
    info.batch = { name: batch.name ?? "", tasks: await Promise.all(batch.tasks.map(read)) };
    if (batch.on_success) info.batch.onSuccess = await read(batch.on_success);
    if (batch.on_death) info.batch.onDeath = await read(batch.on_death);
    if (batch.on_complete) info.batch.onComplete = await read(batch.on_complete);
  }
  return info;
}

/** Returns the function that creates the error for reading a payload, if the servers have sent none. */
function whyWithheld({ name, redacted }: ApiSchedule, listed: boolean): (() => Error) | undefined {
  if (listed) return () => new RowlockError("state", `a list omits payloads: read schedule ${name} with schedules.get`);
  if (redacted)
    return () => new RowlockError("denied", `reading a payload of schedule ${name} requires the reader role`);
  return undefined;
}

async function scheduledTask(codec: Codec, t: ApiTemplate, withheld?: () => Error): Promise<ScheduledTask> {
  const { payload, former_kinds, unique_mode, on_parent_failure, ...rest } = t;
  const { labels, hints } = splitLabels(t.labels);
  const task = { kind: "", ...fromApi(rest), labels } as ScheduledTask;
  if (former_kinds?.length) task.aliases = former_kinds;
  if (t.unique_key && unique_mode) task.uniqueMode = unique_mode;
  if (on_parent_failure === "cancel") task.cancelOnParentFailure = true;
  if (withheld) {
    failOnRead(task, "payload", withheld);
  } else if (payload) {
    try {
      const bytes = await codec.decode(payloadSubject(task.kind), new Uint8Array(Buffer.from(payload, "base64")));
      task.payload = decodePayload({ bytes, hints: await readHints(codec, hints) });
    } catch (error) {
      // The rest of the schedule is still of use, and a write has already succeeded.
      failOnRead(task, "payload", () => error);
    }
  }
  return task;
}
