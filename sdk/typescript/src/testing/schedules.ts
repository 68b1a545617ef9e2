// The schedules of the test client. It does not parse their expressions, because it fires them only when they are triggered.
import { RowlockError } from "../errors.js";
import { hasEnded } from "../info.js";
import { enforce, nameRule, validate } from "../validation.js";
import { type ApiNewTask, byId, type Stored } from "./records.js";
import { keyTaken, notAllowed, notFound } from "./refusals.js";
import { SCHEDULE, UNSUPPORTED_ETAG, unsupported } from "./requests.js";
import type { Request, Route } from "./router.js";

/** The fields of a schedule that are interpreted, in the API's form. */
interface ApiSchedule {
  name: string;
  spec?: { time_zone?: string; end_at?: string };
  task?: ApiNewTask;
  deadline_seconds?: number;
  overlap?: string;
  paused?: boolean;
}

/** The test client, as its schedules see it. */
interface ScheduleHost {
  now(): number;
  /** Enqueues a task, or applies its unique mode to the holder of its key. */
  accept(task: ApiNewTask): { task: Stored; existing: boolean };
  cancel(task: Stored, reason: string): void;
}

/** What a stored schedule has besides its definition. None of it changes. */
const STATUS = { etag: UNSUPPORTED_ETAG, revision: 1, live_tasks: 0, live_task_ids: [], next_times: [] };

/** Stores schedules, and enqueues their tasks when they are triggered. */
export class Schedules {
  readonly routes: Route[] = [
    { pattern: "PUT /schedules/*", fields: SCHEDULE, answer: (request) => this.#put(request) },
    { pattern: "GET /schedules", fields: "prefix", answer: ({ query }) => this.#list(query.get("prefix") ?? "") },
    { pattern: "GET /schedules/*", answer: ({ name }) => ({ schedule: this.#get(name) }) },
    { pattern: "DELETE /schedules/*", answer: ({ name }) => this.#delete(name) },
    { pattern: "POST /schedules/*:pause", answer: ({ name }) => Object.assign(this.#get(name), { paused: true }) },
    { pattern: "POST /schedules/*:resume", answer: ({ name }) => Object.assign(this.#get(name), { paused: false }) },
    { pattern: "POST /schedules/*:trigger", answer: ({ name }) => this.#trigger(this.#get(name)) },
  ];

  readonly #byName = new Map<string, ApiSchedule>();
  /** The unfinished tasks of each schedule. */
  readonly #live = new Map<string, Set<Stored>>();

  constructor(private readonly host: ScheduleHost) {}

  clear(): void {
    this.#byName.clear();
    this.#live.clear();
  }

  /** Notes a task that is new or has changed. */
  note(task: Stored): void {
    if (!task.schedule || task.retry_of) return; // a copy never blocks a tick

    const live = this.#live.getOrInsert(task.schedule, new Set());
    if (hasEnded(task.state)) {
      live.delete(task);
    } else {
      live.add(task);
    }
  }

  #put({ name, body, query }: Request): object {
    const { request_id: _, dry_run, ...definition } = body;
    const schedule: ApiSchedule = { ...definition, ...STATUS, name, paused: definition.paused === true };
    validateSchedule(schedule);

    const isOver = Date.parse(schedule.spec?.end_at ?? "") < this.host.now();
    if (isOver && query.has("skip_if_ended") && !this.#byName.has(name)) {
      return { skipped: true, warnings: ["it is skipped, because all its ticks are in the past"] };
    }
    if (!dry_run) this.#byName.set(name, schedule);
    return { schedule };
  }

  #list(prefix: string): object {
    const names = [...this.#byName.keys()].filter((name) => name.startsWith(prefix));
    return { schedules: names.sort().map((name) => this.#get(name)), next_cursor: "" };
  }

  #get(name: string): ApiSchedule {
    const schedule = this.#byName.get(name);
    if (!schedule) throw notFound(`there is no schedule ${JSON.stringify(name)}`, "no_such_schedule");
    return schedule;
  }

  #delete(name: string): object {
    this.#get(name);
    return { deleted: this.#byName.delete(name) };
  }

  #trigger(schedule: ApiSchedule): object {
    if (!schedule.task) {
      const message = "the test client triggers schedules of single tasks only: test others against 'rowlock dev'";
      throw new RowlockError("invalid", message);
    }
    this.#applyOverlap(schedule);

    const { task, existing } = this.host.accept(taskOfTick(schedule, schedule.task, this.host.now()));
    if (existing) throw keyTaken(task);
    return { task_id: task.id };
  }

  /** Cancels the unfinished tasks of a schedule, or throws if its policy makes the new tick yield to them. */
  #applyOverlap({ name, overlap = "skip" }: ApiSchedule): void {
    if (overlap === "allow") return;

    for (const task of [...(this.#live.get(name) ?? [])].sort(byId)) {
      if (hasEnded(task.state)) continue; // the end of an earlier one has ended it
      if (overlap === "skip")
        throw notAllowed(`task ${task.id} of schedule ${name} has not finished`, "schedule_overlap");
      if (overlap === "replace_waiting") throw unsupported("a tick that overlaps under the policy replace_waiting");

      const isHeld = overlap === "queue_one" || (overlap === "cancel" && task.state === "running");
      if (isHeld) throw unsupported(`a tick that is held by the overlap policy ${overlap}`);
      this.host.cancel(task, "superseded");
    }
  }
}

/** Throws if the servers would refuse a schedule's name, time zone, deadline or task. */
function validateSchedule({ name, spec, task, deadline_seconds: deadline }: ApiSchedule): void {
  const zone = spec?.time_zone;
  enforce([
    nameRule("schedule", name),
    [!dateIn(zone, 0), `spec.time_zone ${JSON.stringify(zone)} is unknown: use an IANA time zone name`],
    [deadline && deadline < 1, "deadline_seconds must be at least 1, or 0 for no deadline"],
  ]);
  if (task) validate(task);
}

/** Returns the task of a tick, with the placeholders in its payload and unique key replaced. */
function taskOfTick({ name, spec }: ApiSchedule, template: ApiNewTask, now: number): ApiNewTask {
  const seconds = Math.floor(now / 1000);
  const nominal_at = new Date(seconds * 1000).toISOString().replace(".000", "");
  const values: Record<string, string | undefined> = {
    "{{nominal_time}}": nominal_at,
    "{{nominal_unix}}": String(seconds),
    "{{nominal_date}}": dateIn(spec?.time_zone, now),
    "{{schedule}}": name,
  };
  const expand = (text: string): string => text.replace(/\{\{\w+\}\}/g, (found) => values[found] ?? found);
  // Latin-1 preserves the bytes of a payload that is not text.
  const bytes = Buffer.from(template.payload ?? "", "base64").toString("latin1");
  return {
    ...template,
    payload: Buffer.from(expand(bytes), "latin1").toString("base64"),
    ...(template.unique_key && { unique_key: expand(template.unique_key) }),
    schedule: name,
    nominal_at,
  };
}

/** Returns the date of a time as YYYY-MM-DD, or undefined if the zone is unknown. */
function dateIn(zone: string | undefined, time: number): string | undefined {
  try {
    const fields = { year: "numeric", month: "2-digit", day: "2-digit" } as const;
    const [month, day, year] = new Intl.DateTimeFormat("en-US", { ...fields, timeZone: zone || "UTC" })
      .format(time)
      .split("/");
    return `${year}-${month}-${day}`;
  } catch {
    return undefined;
  }
}
