// The dialog that enqueues a schedule's runs for a past period, with a preview.

import { useState } from "preact/hooks";
import { post } from "../api";
import { count, plural } from "../format";
import { usePoll } from "../query";
import type { BackfillResult, BackfillScheduleResponse, Schedule } from "../schema";
import { dayTime, fromInput, supportedZone, toInput } from "../time";
import { Tag } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { TextField } from "../ui/field";
import { note } from "../ui/notes";

/** The API's limit for one request. */
const maxTicks = 2000;

/** The default period is the last day. */
export const backfill = (schedule: Schedule, first?: string, last = first) =>
  show((close) => <Backfill schedule={schedule} period={first && last ? [first, last] : undefined} close={close} />);

function Backfill({
  schedule,
  period,
  close,
}: {
  schedule: Schedule;
  period: [first: string, last: string] | undefined;
  close: () => void;
}) {
  const { name } = schedule;
  const zone = supportedZone(schedule.spec.time_zone || "UTC");
  const [opened] = useState(() => Date.now() / 1000);
  const { values, bind } = useDraft({ first: toInput(period?.[0] ?? opened - 86400, zone), last: toInput(period?.[1] ?? opened, zone) });
  const { first, last } = values;
  const [rerun, setRerun] = useState(false);
  // A period that comes from the history is exact until it is edited.
  const exact = period && first === toInput(period[0], zone) && last === toInput(period[1], zone) ? period : undefined;
  const from = exact?.[0] ?? fromInput(first, zone);
  const lastMinute = fromInput(last, zone, "later");
  // The period includes its last minute, up to the present.
  const end = exact ? Date.parse(exact[1]) + 999 : Date.parse(lastMinute) + 59_999;
  const to = lastMinute && new Date(Math.min(end, opened * 1000)).toISOString();
  const range = { name, from, to, max_ticks: maxTicks, ...(rerun && { rerun }) };
  const preview = (signal: AbortSignal) => post("schedules/{name}:backfill", { ...range, dry_run: true }, signal);
  const found = usePoll(from && to ? ["backfill", name, from, to, rerun] : null, preview, { every: 600_000 });
  const ticks = found.data?.results ?? [];
  const runs = ticks.filter((t) => !t.skipped && !t.error).length;
  const partial = ticks.filter((t) => t.error);
  const refusal = found.data?.refusal;
  const run = async (request_id: string) => {
    const response = await post("schedules/{name}:backfill", { ...range, request_id });
    const results = response.results.filter((r) => !r.skipped);
    const failed = results.filter((r) => r.error);
    if (failed.length === 0 || failed.length < results.length)
      note(`Enqueued ${plural(results.length - failed.length, "run")}. ${describeHistory(response, zone)}`);
    if (failed[0]) note(`${plural(failed.length, "run")} could not be enqueued: ${failed[0].error?.message}`, true);
  };
  return (
    <Form
      title={`Backfill ${name}`}
      action={runs ? `Enqueue ${plural(runs, "run")}` : "Enqueue"}
      blocked={runs === 0 || !!refusal}
      refused={found.error?.message.replace(/, or raise max_ticks.*/, "")}
      close={close}
      run={run}
    >
      <p>
        Times are in <b>{zone}</b>
        {zone === (schedule.spec.time_zone || "UTC") && ", the time zone of the schedule"}.
      </p>
      <div class="columns">
        <TextField label="From" name="from" type="datetime-local" required max={toInput(opened, zone)} {...bind("first")} />
        <TextField label="To" name="to" type="datetime-local" required max={toInput(opened, zone)} {...bind("last")} />
      </div>
      <div class="preview" aria-live="polite">
        {found.error ? null : found.loading ? (
          <p class="faint">Loading…</p>
        ) : ticks.length === 0 ? (
          <p>The schedule has no ticks in this period.</p>
        ) : (
          <Ticks zone={zone} of={ticks} />
        )}
      </div>
      {found.data && ticks.length > 0 && <p>{describeHistory(found.data, zone)}</p>}
      {partial[0] && (
        <p>
          <b>{plural(partial.length, "tick is", "ticks are")} left out.</b> For the first, {partial[0].error?.message}
        </p>
      )}
      {refusal && <p>The backfill is refused, because it could repeat a run. Shorten the period, or choose to run ticks again.</p>}
      <label class="check">
        <input type="checkbox" checked={rerun} onChange={(e) => setRerun(e.currentTarget.checked)} />
        <span>Run ticks again that have already fired</span>
      </label>
      {runs > 1 && <p class="faint">All runs are enqueued at once, regardless of the overlap policy.</p>}
    </Form>
  );
}

/** Says how many ticks had already fired, and how far back that is known. */
function describeHistory({ results, already_fired, history_since = "" }: BackfillScheduleResponse, zone: string) {
  const skipped = results.filter((r) => r.skipped).length;
  const unknown = results.filter((r) => r.history === "unknown").length;
  return (
    `${count(already_fired)} of ${plural(results.length, "tick")} had already fired${skipped ? `, and the backfill skips ${count(skipped)}` : ""}. ` +
    `The history goes back to ${dayTime(history_since, zone)}${unknown ? `, so ${plural(unknown, "tick")} before that may have fired` : ""}.`
  );
}

/** Shows the first ticks and the last one. */
function Ticks({ of, zone }: { of: BackfillResult[]; zone: string }) {
  const shown = of.length <= 6 ? of : [...of.slice(0, 4), null, ...of.slice(-1)];
  return (
    <ul>
      {shown.map((t) =>
        t?.nominal_at ? (
          <li key={t.nominal_at}>
            {dayTime(t.nominal_at, zone)} {t.history === "fired" && <Tag>Already fired</Tag>} {t.skipped && <Tag>Skipped</Tag>}
          </li>
        ) : (
          <li key="" class="faint">
            {of.length - 5} more
          </li>
        ),
      )}
    </ul>
  );
}
