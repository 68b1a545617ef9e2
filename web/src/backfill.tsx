// The dialog that makes the tasks of a schedule's past period, be it again: first it shows for which times.

import { useState } from "preact/hooks";
import { get, post } from "./api";
import { count, plural } from "./format";
import { usePoll } from "./query";
import { dayTime } from "./time";
import { Problem, Tag } from "./ui/basics";
import { Form, show } from "./ui/dialog";
import { Field } from "./ui/field";
import { note } from "./ui/notes";

interface Preview {
  at: string[];
  fired: Set<string>; // those that made something before
}

/** As many as one call takes, and as the history is read for. */
const most = { ticks: 2000, history: 1000 };

/** A period as <input type="datetime-local"> has it: minutes of the browser's time zone. */
const typed = (at: Date) => new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
const moment = (text: string) => {
  const at = new Date(text);
  return Number.isNaN(at.getTime()) ? "" : at.toISOString();
};

/** Without a period it offers the last day. */
export const backfill = (schedule: string, first?: string, last = first) =>
  show((close) => <Backfill schedule={schedule} period={first && last ? [first, last] : undefined} close={close} />);

async function preview(name: string, from: string, to: string, signal: AbortSignal): Promise<Preview> {
  const [found, history] = await Promise.all([
    post("schedules/{name}:backfill", { name, from, to, max_ticks: most.ticks, dry_run: true }, signal),
    get("schedules/{name}/history", { name, limit: most.history }, signal),
  ]);
  return {
    at: found.results.flatMap((r) => r.nominal_at ?? []),
    fired: new Set(history.ticks.flatMap((t) => (t.outcome === "fired" && t.nominal_at ? [t.nominal_at] : []))),
  };
}

function Backfill({ schedule, period, close }: { schedule: string; period: [first: string, last: string] | undefined; close: () => void }) {
  const [opened] = useState(() => new Date());
  const [first, setFirst] = useState(() => typed(period ? new Date(period[0]) : new Date(opened.getTime() - 86_400_000)));
  const [last, setLast] = useState(() => typed(period ? new Date(period[1]) : opened));
  const name = schedule;
  const from = moment(first);
  const until = moment(last);
  // The minute that was typed belongs to the period, as far as it has passed.
  const to = until && new Date(Math.min(new Date(until).getTime() + 59_999, opened.getTime())).toISOString();
  const found = usePoll(from && to ? ["backfill", name, from, to] : null, (signal) => preview(name, from, to, signal), { every: 600_000 });
  const ticks = found.data?.at ?? [];
  const again = ticks.filter((t) => found.data?.fired.has(t)).length;
  const run = async (request: string) => {
    const { results } = await post("schedules/{name}:backfill", { name, from, to, max_ticks: most.ticks, request_id: request });
    const failed = results.filter((r) => r.error);
    if (failed.length < results.length) note(`Enqueued ${plural(results.length - failed.length, "run")}`);
    if (failed[0]) note(`${plural(failed.length, "run")} couldn't be enqueued: ${failed[0].error?.message}`, true);
  };
  return (
    <Form
      title={`Backfill ${schedule}`}
      action={ticks.length ? `Enqueue ${plural(ticks.length, "run")}` : "Enqueue"}
      blocked={ticks.length === 0}
      close={close}
      run={run}
    >
      <div class="columns">
        <Field label="From">
          <input type="datetime-local" required max={typed(opened)} value={first} onInput={(e) => setFirst(e.currentTarget.value)} />
        </Field>
        <Field label="To">
          <input type="datetime-local" required max={typed(opened)} value={last} onInput={(e) => setLast(e.currentTarget.value)} />
        </Field>
      </div>
      <div class="preview" aria-live="polite">
        {found.error ? (
          <Problem error={found.error} />
        ) : found.loading ? (
          <p class="faint">Looking…</p>
        ) : ticks.length === 0 ? (
          <p>The schedule has no time in this period.</p>
        ) : (
          <Ticks of={ticks} fired={found.data?.fired} />
        )}
      </div>
      {again > 0 && (
        <p>
          {again === ticks.length
            ? "This period has run before, and will run again."
            : `${count(again)} of the ${count(ticks.length)} ran before, and will run again.`}
        </p>
      )}
      {ticks.length > 1 && <p class="faint">They are enqueued at once, even if the schedule otherwise lets only one run.</p>}
    </Form>
  );
}

/** The first ones and the last. */
function Ticks({ of, fired }: { of: string[]; fired: Set<string> | undefined }) {
  const shown = of.length <= 6 ? of : [...of.slice(0, 4), "", ...of.slice(-1)];
  return (
    <ul>
      {shown.map((t) =>
        t ? (
          <li key={t}>
            {dayTime(t)} {fired?.has(t) && <Tag>Ran</Tag>}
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
