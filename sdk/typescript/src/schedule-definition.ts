// The definition of a schedule in the API's form, and how options and tasks become one.
import { checkScheduledBatch, encodeBatch, type NewBatch } from "./batches.js";
import { type Duration, seconds } from "./duration.js";
import { type Encoding, encodeTask } from "./enqueue/encode.js";
import { RowlockError } from "./errors.js";
import { type ApiVersioned, CONDITIONAL_OPTIONS, type ConditionalOptions } from "./etag.js";
import { timestamp } from "./options.js";
import type { NewTask } from "./task.js";
import { optionCheck } from "./unknown-options.js";
import { encodeGraph, type Graph } from "./workflows.js";

/** A schedule's options. */
export interface ScheduleOptions extends ConditionalOptions {
  /** The time zone of the expression, such as `Europe/Berlin`. Default: UTC. */
  zone?: string | undefined;
  /** Reads the expressions in the syntax of another scheduler. The server stores their translation. */
  dialect?: "quartz" | "spring" | "eventbridge" | "jenkins" | "crontab" | "kubernetes" | undefined;
  /** Local dates without ticks: `2030-12-25`, `*-12-25` for every year, or a range such as `*-12-24..*-01-01`. */
  except?: string | readonly string[] | undefined;
  /** Delays each tick by up to this long after its nominal time. */
  jitter?: Duration | undefined;
  /** The times before and after which there are no ticks. */
  startingAt?: Date | undefined;
  endingAt?: Date | undefined;
  /** Which missed ticks fire: the last (`fire_once`), none (`skip`), or up to `catchUp` of them. */
  misfire?: "fire_once" | "skip" | "catch_up" | undefined;
  catchUp?: number | undefined;
  /** How late a tick may be before it counts as missed. Default: 60 s. */
  misfireGrace?: Duration | undefined;
  /** What a tick does while a task of an earlier tick is unfinished. Default: `skip`. */
  overlap?: "skip" | "allow" | "queue_one" | "replace_waiting" | "terminate" | "cancel" | undefined;
  /** The minimum number of ticks that the history keeps. Default: 100. */
  keepTicks?: number | undefined;
  /** Ends the schedule after this many runs, or this many consecutive dead letters. */
  endAfterRuns?: number | undefined;
  endAfterFailures?: number | undefined;
  /** The schedule's health is `overdue` if no run has succeeded this long after a tick. It does not stop a run. */
  deadline?: Duration | undefined;
  /** Also pauses the schedule. */
  paused?: boolean | undefined;
  /** Validates the schedule and returns its next times, without storing it. */
  dryRun?: boolean | undefined;
  /** The same as `dryRun`. */
  previewOnly?: boolean | undefined;
}

/** The options that are part of a schedule's definition, and that an update can change. */
export type Settings = Omit<ScheduleOptions, keyof ConditionalOptions | "paused" | "dryRun" | "previewOnly">;

export const SETTINGS: Record<keyof Settings, true> = {
  zone: true,
  dialect: true,
  except: true,
  jitter: true,
  startingAt: true,
  endingAt: true,
  misfire: true,
  catchUp: true,
  misfireGrace: true,
  overlap: true,
  keepTicks: true,
  endAfterRuns: true,
  endAfterFailures: true,
  deadline: true,
};

/** What to do instead of the options of other libraries. */
export const ADVICE = {
  tz: "use zone",
  timezone: "use zone",
  timeZone: "use zone",
  startDate: "use startingAt",
  endDate: "use endingAt",
  limit: "use endAfterRuns",
};

export const checkOptions = optionCheck<ScheduleOptions>(
  "a schedule",
  { ...CONDITIONAL_OPTIONS, ...SETTINGS, paused: true, dryRun: true, previewOnly: true },
  ADVICE,
);

/** A task of a schedule, in the API's form. */
export interface ApiTemplate {
  queue?: string;
  kind?: string;
  former_kinds?: string[];
  payload?: string;
  labels?: Record<string, string>;
  unique_mode?: string;
  [field: string]: unknown;
}

/** The parts of a schedule that contain tasks. It has one of them. */
export interface Templates {
  task?: ApiTemplate | null | undefined;
  workflow?: { name?: string; tasks: ApiTemplate[] } | null | undefined;
  batch?: ApiBatch | null | undefined;
}

interface ApiBatch {
  name?: string;
  tasks: ApiTemplate[];
  on_success?: ApiTemplate | null;
  on_death?: ApiTemplate | null;
  on_complete?: ApiTemplate | null;
}

/** The other parts of a definition. */
export interface ApiSettings {
  spec: { expression: string; [field: string]: unknown };
  misfire: { policy?: string | undefined; [field: string]: unknown };
  max_failures?: number | undefined;
  [field: string]: unknown;
}

/** The API's schedule. */
export interface ApiSchedule extends Templates, ApiSettings, ApiVersioned {
  name: string;
  redacted?: boolean;
  ended?: string;
}

/** Converts options to the API's form, in which those that are not given are undefined. */
export function apiSettings(expression: string, o: Settings): ApiSettings {
  return {
    spec: {
      expression,
      time_zone: o.zone,
      jitter_seconds: seconds(o.jitter, "jitter"),
      start_at: timestamp(o.startingAt, "startingAt"),
      end_at: timestamp(o.endingAt, "endingAt"),
    },
    misfire: {
      policy: o.misfire ?? (o.catchUp === undefined ? undefined : "catch_up"),
      catch_up_ticks: o.catchUp,
      grace_seconds: seconds(o.misfireGrace, "misfireGrace"),
    },
    overlap: o.overlap,
    history_ticks: o.keepTicks,
    max_runs: o.endAfterRuns,
    max_failures: o.endAfterFailures,
    deadline_seconds: seconds(o.deadline, "deadline"),
  };
}

/** Combines the expressions, the dialect and the excluded dates into the API's lines. */
export function expressionOf(expression: string | readonly string[], { dialect, except = [] }: Settings): string {
  const list: readonly unknown[] = Array.isArray(expression) ? expression : [expression];
  if (!list.every((e) => typeof e === "string"))
    throw new RowlockError(
      "invalid",
      'a schedule\'s expression must be a string, such as "30 2 * * *" or "@every 90s"',
    );
  const lines = list
    .join("\n")
    .split("\n")
    .map((line) => (dialect && line.trim() && !isExclusion(line) ? `${dialect}: ${line}` : line));
  const dates = [except].flat().join(", ");
  return [...lines, ...(dates ? [`except ${dates}`] : [])].join("\n");
}

/** Reports whether a line of an expression lists excluded dates. */
export function isExclusion(line: string): boolean {
  return /^\s*except\b/i.test(line);
}

/** Encodes what each tick of a schedule enqueues. */
export type Run = (encoding: Encoding) => Promise<Templates>;

export function runOfTask(task: NewTask): Run {
  return async (encoding) => ({ task: await encodeTask(encoding, task) });
}

export function runOfWorkflow(name: string, graph: Graph): Run {
  return async (encoding) => ({ workflow: { name, tasks: (await encodeGraph(encoding, graph)) as ApiTemplate[] } });
}

export function runOfBatch(batch: Omit<NewBatch, "idleTimeout">, tasks: readonly NewTask[]): Run {
  checkScheduledBatch(batch);
  return async (encoding) => {
    const [callbacks, ...list] = await Promise.all([
      encodeBatch(encoding, batch),
      ...tasks.map((t) => encodeTask(encoding, t)),
    ]);
    return { batch: { ...callbacks, tasks: list } };
  };
}
