// Validates a schedule as it is typed, and shows when it would fire.

import { useEffect, useRef, useState } from "preact/hooks";
import { anyQueue } from "../access";
import { put } from "../api";
import { usePoll } from "../query";
import type { Schedule } from "../schema";
import { dayTime } from "../time";
import { When } from "../ui/basics";
import { inUse } from "../ui/edit";
import { isName } from "../ui/field";
import "./preview.css";

/** Debounces a value. */
function useSettled<T>(value: T): T {
  const [settled, set] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => set(value), 200);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

interface Preview {
  schedule: Schedule | undefined; // of the latest input that the server has checked, unless it refused it
  warnings: string[];
  refused: string; // the validation error
  fresh: boolean; // whether the preview matches the current input
}

/** Validates the schedule with a dry run. Fields that are still empty are not errors. */
export function usePreview(s: Schedule, newName: string, isTaken: () => Promise<boolean>): Preview {
  const name = isName(newName) ? newName : "";
  const schedule = s.task && !s.task.queue ? { ...s, task: { ...s.task, queue: anyQueue("PutSchedule") } } : s;
  const draft = s.spec.expression && JSON.stringify({ name, schedule });
  const settled = useSettled(draft);
  const { data, error } = usePoll<Omit<Preview, "fresh">>(
    settled ? ["schedule preview", settled] : null,
    async (signal) => {
      const { name, schedule } = JSON.parse(settled) as { name: string; schedule: Schedule };
      const read = await put("schedules/{name}", { name: schedule.name || name || "new", schedule, dry_run: true }, signal);
      return { schedule: read.schedule, warnings: read.warnings, refused: name && (await isTaken()) ? inUse(name).message : "" };
    },
    { every: 600_000 },
  );
  const last = useRef<Schedule | undefined>(undefined);
  if (data || error) last.current = data?.schedule;
  const same = draft === settled;
  return {
    schedule: last.current,
    warnings: data?.warnings ?? [],
    refused: (same && (error?.message ?? data?.refused)) || "",
    fresh: same && Boolean(data || error),
  };
}

export function SchedulePreview({ expression, read }: { expression: string; read: Preview }) {
  const { schedule } = read;
  return (
    <div class={`preview firing ${read.fresh ? "" : "stale"}`} aria-live="polite">
      {!expression.trim() ? (
        <p class="faint">The next run times appear here.</p>
      ) : /^spec\.(expression|time_zone)/.test(read.refused) ? (
        <p class="faint">No preview: the expression, time zone or dates are invalid.</p>
      ) : read.refused && !schedule ? (
        <p class="faint">No preview until the error is corrected.</p>
      ) : (
        schedule && (
          <>
            <p>
              <b>{schedule.description}</b>
            </p>
            {read.fresh && schedule.spec.expression !== expression && (
              <p>
                Stored as <code>{schedule.spec.expression}</code>
              </p>
            )}
            {read.warnings.map((warning) => (
              <p key={warning} class="warning">
                Warning: {warning}
              </p>
            ))}
            <ol class="times">
              {schedule.next_times.slice(0, 3).map((t) => (
                <li key={t}>
                  <span>{dayTime(t, schedule.spec.time_zone || "UTC")}</span> <When at={t} />
                </li>
              ))}
            </ol>
          </>
        )
      )}
    </div>
  );
}
