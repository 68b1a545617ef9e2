// The dialog that enqueues a schedule's runs for a past period, with a preview.

import { useState } from "preact/hooks";
import { get, post } from "../api";
import { count, plural } from "../format";
import { usePoll } from "../query";
import type { Schedule } from "../schema";
import { dayTime, fromInput, supportedZone, toInput } from "../time";
import { Problem, Tag } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { Field } from "../ui/field";
import { note } from "../ui/notes";

interface Preview {
  at: string[];
  fired: Set<string>; // the ticks that have already run
}

/** The API's limits for one request. */
const limits = { ticks: 2000, history: 1000 };

/** The default period is the last day. */
export const backfill = (schedule: Schedule, first?: string, last = first) =>
  show((close) => <Backfill schedule={schedule} period={first && last ? [first, last] : undefined} close={close} />);

async function preview(name: string, from: string, to: string, signal: AbortSignal): Promise<Preview> {
  const [found, history] = await Promise.all([
    post("schedules/{name}:backfill", { name, from, to, max_ticks: limits.ticks, dry_run: true }, signal),
    get("schedules/{name}/history", { name, limit: limits.history }, signal),
  ]);
  return {
    at: found.results.flatMap((r) => r.nominal_at ?? []),
    fired: new Set(history.ticks.flatMap((t) => (t.outcome === "fired" && t.nominal_at ? [t.nominal_at] : []))),
  };
}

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
  const [first, setFirst] = useState(toInput(period?.[0] ?? opened - 86400, zone));
  const [last, setLast] = useState(toInput(period?.[1] ?? opened, zone));
  // A period that comes from the history is exact until it is edited.
  const exact = period && first === toInput(period[0], zone) && last === toInput(period[1], zone) ? period : undefined;
  const from = exact?.[0] ?? fromInput(first, zone);
  const lastMinute = fromInput(last, zone, "later");
  // The period includes its last minute, up to the present.
  const end = exact ? Date.parse(exact[1]) + 999 : Date.parse(lastMinute) + 59_999;
  const to = lastMinute && new Date(Math.min(end, opened * 1000)).toISOString();
  const found = usePoll(from && to ? ["backfill", name, from, to] : null, (signal) => preview(name, from, to, signal), { every: 600_000 });
  const ticks = found.data?.at ?? [];
  const again = ticks.filter((t) => found.data?.fired.has(t)).length;
  const run = async (request: string) => {
    const { results } = await post("schedules/{name}:backfill", { name, from, to, max_ticks: limits.ticks, request_id: request });
    const failed = results.filter((r) => r.error);
    if (failed.length < results.length) note(`Enqueued ${plural(results.length - failed.length, "run")}`);
    if (failed[0]) note(`${plural(failed.length, "run")} could not be enqueued: ${failed[0].error?.message}`, true);
  };
  return (
    <Form
      title={`Backfill ${name}`}
      action={ticks.length ? `Enqueue ${plural(ticks.length, "run")}` : "Enqueue"}
      blocked={ticks.length === 0}
      close={close}
      run={run}
    >
      <p>
        Times are in <b>{zone}</b>
        {zone === (schedule.spec.time_zone || "UTC") && ", the time zone of the schedule"}.
      </p>
      <div class="columns">
        <Field label="From">
          <input
            type="datetime-local"
            required
            max={toInput(opened, zone)}
            value={first}
            onInput={(e) => setFirst(e.currentTarget.value)}
          />
        </Field>
        <Field label="To">
          <input type="datetime-local" required max={toInput(opened, zone)} value={last} onInput={(e) => setLast(e.currentTarget.value)} />
        </Field>
      </div>
      <div class="preview" aria-live="polite">
        {found.error ? (
          <Problem error={found.error} />
        ) : found.loading ? (
          <p class="faint">Loading…</p>
        ) : ticks.length === 0 ? (
          <p>The schedule has no ticks in this period.</p>
        ) : (
          <Ticks zone={zone} of={ticks} fired={found.data?.fired} />
        )}
      </div>
      {again > 0 && (
        <p>
          {again === ticks.length
            ? "This period has run before, and will run again."
            : `${count(again)} of the ${count(ticks.length)} ran before, and will run again.`}
        </p>
      )}
      {ticks.length > 1 && <p class="faint">All runs are enqueued at once, regardless of the overlap policy.</p>}
    </Form>
  );
}

/** Shows the first ticks and the last one. */
function Ticks({ of, zone, fired }: { of: string[]; zone: string; fired: Set<string> | undefined }) {
  const shown = of.length <= 6 ? of : [...of.slice(0, 4), "", ...of.slice(-1)];
  return (
    <ul>
      {shown.map((t) =>
        t ? (
          <li key={t}>
            {dayTime(t, zone)} {fired?.has(t) && <Tag>Already run</Tag>}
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
