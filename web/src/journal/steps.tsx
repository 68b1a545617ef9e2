// A task's journal as a waterfall.

import { useMemo, useState } from "preact/hooks";
import { count, duration } from "../format";
import { trim } from "../name";
import type { Task } from "../schema";
import { unix, useNow } from "../time";
import { Button, Panel, Problem } from "../ui/basics";
import { Tabs } from "../ui/tabs";
import { type Axis, timeAxis } from "../ui/time-axis";
import { AxisRow, type Bar, Lane, ScaleNote } from "../ui/waterfall";
import { completableSteps } from "./entries";
import type { LoadedJournal } from "./load";
import { journalRows, overview, type Row, rowBars, taskBars } from "./rows";
import { StepRow } from "./step-row";
import "./steps.css";

const pageSize = 25;

const filters = [
  { id: "all", name: "All", accepts: (_: Row) => true },
  { id: "pending", name: "Pending", accepts: (r: Row) => r.entry.state === "pending" || r.backoff?.state === "pending" },
  {
    id: "failed",
    name: "Failed",
    accepts: (r: Row) => r.entry.state === "failed" || r.entry.state === "timed_out" || r.failures.length > 0,
  },
];

/** Lists the entries in the server's order, as 'rowlock task steps' does. */
export function StepsPanel({ task, journal }: { task: Task; journal: LoadedJournal }) {
  const { entries, complete, error } = journal;
  const [{ filter, query, page }, setView] = useState({ filter: "all", query: "", page: 0 });
  const rows = useMemo(() => journalRows(entries, task.step_errors), [entries, task.step_errors]);
  const tabs = useMemo(() => {
    const named = rows.filter((r) => r.entry.name.toLowerCase().includes(trim(query).toLowerCase()));
    return filters.map(({ id, name, accepts }) => ({ id, name, rows: named.filter(accepts) }));
  }, [rows, query]);
  const matches = tabs.find((tab) => tab.id === filter)?.rows ?? [];
  const last = Math.max(0, Math.ceil(matches.length / pageSize) - 1);
  const current = Math.min(page, last);
  const from = current * pageSize;
  const shown = matches.slice(from, from + pageSize);
  const turn = (name: string, to: number) => (
    <Button small disabled={to === current || to < 0 || to > last} onClick={() => setView({ filter, query, page: to })}>
      {name}
    </Button>
  );
  return (
    <Panel title="Steps" flush>
      {(rows.length > pageSize || filter !== "all" || query !== "") && (
        <div class="journal-bar">
          <Tabs
            label="Step state"
            of={tabs.map(({ id, name, rows }) => ({ id, name, count: complete ? count(rows.length) : "–" }))}
            at={filter}
            choose={(filter) => setView({ filter, query, page: 0 })}
          />
          <input
            type="search"
            aria-label="Find steps by name"
            placeholder="Find by name"
            value={query}
            onInput={(e) => setView({ filter, query: e.currentTarget.value, page: 0 })}
          />
          {last > 0 && (
            <div class="journal-pages">
              <span class="faint">
                {count(from + 1)}–{count(from + shown.length)} of {complete ? count(matches.length) : "–"}
              </span>
              {turn("First", 0)}
              {turn("Previous", current - 1)}
              {turn("Next", current + 1)}
              {turn("Last", last)}
            </div>
          )}
        </div>
      )}
      {error && !complete && <Problem error={error} />}
      {shown.length > 0 ? (
        <Rows task={task} journal={journal} rows={shown} whole={complete && shown.length === rows.length} />
      ) : (
        <p class="none">{complete ? "No steps match." : "Loading the steps."}</p>
      )}
    </Panel>
  );
}

/** The axis covers only the given rows, so that a page of a long journal fills the width. With the whole journal, it covers the task. */
function Rows({ task, journal, rows, whole }: { task: Task; journal: LoadedJournal; rows: Row[]; whole: boolean }) {
  const now = useNow();
  const completable = useMemo(() => completableSteps(task, journal.complete ? journal.entries : []), [task, journal]);
  const own = taskBars(task, now);
  const axis = timeAxis([...(whole ? own : []), ...rows.flatMap((row) => rowBars(row, task, now))]);
  return (
    <>
      <ol class="waterfall journal">
        {!whole && <TaskLane task={task} now={now} {...overview(own, axis)} />}
        <AxisRow axis={axis} />
        {whole && <TaskLane task={task} now={now} axis={axis} bars={own} />}
        {rows.map((row) => (
          <StepRow
            key={`${row.entry.kind} ${row.entry.name} ${row.entry.number}`}
            task={task}
            row={row}
            journal={journal}
            axis={axis}
            now={now}
            completable={completable.has(row.entry)}
          />
        ))}
      </ol>
      <ScaleNote axis={axis} />
    </>
  );
}

function TaskLane({ task, now, axis, bars }: { task: Task; now: number; axis: Axis; bars: Bar[] }) {
  const enqueued = unix(task.enqueued_at);
  const seconds = task.finished_at ? unix(task.finished_at) - enqueued : Math.floor(now - enqueued);
  return (
    <li>
      <span class="journal-task faint">Whole task</span>
      <Lane axis={axis} bars={bars} />
      <span class="row-length">{duration(seconds)}</span>
    </li>
  );
}
