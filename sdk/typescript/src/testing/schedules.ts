// The test client's rules for schedules. It does not parse their expressions, because it fires them only when they are triggered.

import { enforce, nameRule, validate } from "../validation.js";
import type { ApiNewTask } from "./records.js";

/** The fields of a schedule that are interpreted, in the API's form. */
export interface ApiSchedule {
  name: string;
  spec?: { time_zone?: string; end_at?: string };
  task?: ApiNewTask;
  deadline_seconds?: number;
}

/** Throws if the servers would refuse a schedule's name, time zone, deadline or task. */
export function validateSchedule({ name, spec, task, deadline_seconds: deadline }: ApiSchedule): void {
  const zone = spec?.time_zone;
  enforce([
    nameRule("schedule", name),
    [!dateIn(zone, 0), `spec.time_zone ${JSON.stringify(zone)} is unknown: use an IANA time zone name`],
    [deadline && deadline < 1, "deadline_seconds must be at least 1, or 0 for no deadline"],
  ]);
  if (task) validate(task);
}

/** Returns the task of a tick, with the placeholders in its payload and unique key replaced. */
export function taskOfTick({ name, spec }: ApiSchedule, template: ApiNewTask, now: number): ApiNewTask {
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
