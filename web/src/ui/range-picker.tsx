import type { Filter } from "../filter";
import { dayTime, displayZone, fromInput, toInput, unix } from "../time";
import { asChosen, presets, type Range } from "../time-range";
import { Form, show } from "./dialog";
import { useDraft } from "./draft";
import { TextField } from "./field";

interface Props {
  filter: Filter;
  range: Range;
  change: (next: Partial<Filter>) => void;
}

/** Selects a time range, and shows the times that it resolves to. */
export function RangePicker({ filter: f, range, change, events }: Props & { events?: boolean }) {
  const bounded = Boolean(f.from || f.to);
  const { from, to } = asChosen(f);
  const value = !bounded ? "" : !to && Object.hasOwn(presets, from) ? from : "custom";
  const customize = () => show((close) => <CustomRange filter={f} range={range} change={change} close={close} />);
  const time = (at: string) => (unix(at) ? dayTime(at) : at);
  return (
    <>
      <select
        aria-label="Time range"
        value={value}
        onChange={(e) => {
          const chosen = e.currentTarget.value;
          e.currentTarget.value = value; // until the URL changes
          if (chosen === "custom") customize();
          else change({ from: chosen, to: "" });
        }}
      >
        <option value="">Any time</option>
        {Object.entries(presets).map(([id, name]) => (
          <option key={id} value={id}>
            {name}
          </option>
        ))}
        <option value="custom">Custom range</option>
      </select>
      {bounded && events && (
        <select aria-label="Event in the range" value={f.on} onChange={(e) => change({ on: e.currentTarget.value as Filter["on"] })}>
          <option value="">Last changed</option>
          <option value="failed">Last failed</option>
          <option value="enqueued">Enqueued</option>
        </select>
      )}
      {bounded && (
        <button type="button" class="range" title="Change the range" onClick={customize}>
          {range.since ? time(range.since) : "Any time"} – {range.until ? time(range.until) : "now"}
        </button>
      )}
    </>
  );
}

function CustomRange({ range, change, close }: Props & { close: () => void }) {
  const { values, bind } = useDraft({
    from: toInput(unix(range.since) || Date.now() / 1000 - 3600),
    to: unix(range.until) ? toInput(range.until) : "",
  });
  const next = { from: fromInput(values.from), to: fromInput(values.to, displayZone(), "later") };
  const refused = next.to && next.to <= next.from ? "to must be after the start" : "";
  return (
    <Form title="Time range" action="Apply" blocked={refused !== ""} refused={refused} close={close} run={async () => change(next)}>
      <TextField label="From" hint={`Times are in ${displayZone()}.`} type="datetime-local" {...bind("from")} />
      <TextField label="To" name="to" hint="Leave empty for now." type="datetime-local" {...bind("to")} />
    </Form>
  );
}
