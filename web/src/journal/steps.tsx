// The list of a task's journal entries.

import { RotateCcw } from "lucide";
import { useMemo, useState } from "preact/hooks";
import { get } from "../api";
import { finished } from "../filter";
import { bytes, count, duration } from "../format";
import { usePoll } from "../query";
import { href } from "../route";
import type { JournalEntry, Task } from "../schema";
import { Message } from "../task/timeline";
import { unix, useNow } from "../time";
import { Button, Panel, Pending, Problem, State, When } from "../ui/basics";
import { Tabs } from "../ui/tabs";
import { Stored } from "../viewer/stored";
import { elapsed, isBackoff, remarks, signalOf } from "./entries";
import type { LoadedJournal } from "./load";
import { retryFromStep } from "./rewind";
import { SignalButton } from "./signal";
import "./steps.css";

const pageSize = 25;

const keptValues = "A task keeps large values only if its queue has --keep-step-values when it finishes, and up to 1 MiB in total.";

const filters = [
  { id: "all", name: "All", accepts: (_: JournalEntry) => true },
  { id: "pending", name: "Pending", accepts: (e: JournalEntry) => e.state === "pending" },
  { id: "failed", name: "Failed", accepts: (e: JournalEntry) => e.state === "failed" || e.state === "timed_out" },
];

/** Lists the entries in the server's order, as 'rowlock task steps' does. */
export function StepsPanel({ task, journal }: { task: Task; journal: LoadedJournal }) {
  const { entries, complete, error } = journal;
  const [{ filter, query, page }, setView] = useState({ filter: "all", query: "", page: 0 });
  const tabs = useMemo(() => {
    const named = entries.filter((e) => e.name.toLowerCase().includes(query.toLowerCase()));
    return filters.map(({ id, name, accepts }) => ({ id, name, entries: named.filter(accepts) }));
  }, [entries, query]);
  const matches = tabs.find((tab) => tab.id === filter)?.entries ?? [];
  const current = Math.max(0, Math.min(page, Math.ceil(matches.length / pageSize) - 1));
  const [from, to] = [current * pageSize, Math.min(matches.length, (current + 1) * pageSize)];
  return (
    <Panel title="Steps">
      {(entries.length > pageSize || filter !== "all" || query !== "") && (
        <div class="journal-bar">
          <Tabs
            label="Step state"
            of={tabs.map(({ id, name, entries }) => ({ id, name, count: complete ? count(entries.length) : "–" }))}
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
        </div>
      )}
      {error && !complete && <Problem error={error} />}
      <ol class="journal">
        {matches.slice(from, to).map((e) => (
          <Entry key={`${e.kind} ${e.name} ${e.number}`} task={task} entry={e} journal={journal} />
        ))}
      </ol>
      {matches.length === 0 && <p class="faint">{complete ? "No steps match." : "Loading the steps."}</p>}
      {matches.length > pageSize && (
        <div class="journal-bar">
          <span class="faint grow">
            {count(from + 1)}–{count(to)} of {complete ? count(matches.length) : "–"}
          </span>
          <Button small disabled={from === 0} onClick={() => setView({ filter, query, page: current - 1 })}>
            Previous
          </Button>
          <Button small disabled={to === matches.length} onClick={() => setView({ filter, query, page: current + 1 })}>
            Next
          </Button>
        </div>
      )}
    </Panel>
  );
}

function Entry({ task, entry: e, journal }: { task: Task; entry: JournalEntry; journal: LoadedJournal }) {
  const now = useNow();
  const [open, setOpen] = useState(false);
  // A finished task no longer waits, so its pending entries have no running clock or deadline.
  const seconds = elapsed(e, finished(task.state) ? unix(task.finished_at) : now);
  const notes = useMemo(() => remarks(e, journal.entries), [e, journal.entries]);
  const waiting = e.state === "pending" && !finished(task.state);
  return (
    <li>
      <div class="journal-entry">
        <div class="grow">
          <strong>{e.child_id ? <a href={href(["tasks", e.child_id])}>{e.name}</a> : e.name}</strong>
          <div class="faint">
            {isBackoff(e) ? "backoff" : e.kind}
            {seconds !== undefined && ` · ${duration(seconds)}`}
            {notes.map((text) => ` · ${text}`)}
            {e.awaited && " · the task waits for it"}
            {waiting && e.deadline && (
              <>
                {e.kind === "sleep" ? " · ends " : " · times out "}
                <When at={e.deadline} future />
              </>
            )}
          </div>
        </div>
        {waiting && e.kind === "signal" && (
          <SignalButton small task={task} entries={journal.entries} name={signalOf(e)} aria-label={`Send signal ${signalOf(e)}`} />
        )}
        {e.kind === "message" ? (
          <State of="pending" label="Unread" />
        ) : (
          <State of={e.state} label={e.interrupted ? "Interrupted" : undefined} />
        )}
        {task.state !== "running" && e.kind !== "message" && (
          <Button
            small
            look="quiet"
            needs="RetryFromStep"
            queue={task.queue}
            icon={RotateCcw}
            title="Retry from this step"
            aria-label={`Retry from this step: ${e.name}`}
            disabled={!journal.complete}
            onClick={() => retryFromStep(task, journal.entries, e.name)}
          />
        )}
      </div>
      {e.error && <Message summary={e.error.trim().split("\n")[0] ?? ""} text={e.error} />}
      {(e.state === "done" || e.kind === "message") && e.kind !== "race" && (e.value_bytes > 0 || e.value_omitted) && (
        <details onToggle={(event) => setOpen(event.currentTarget.open)}>
          <summary>Value{e.value_bytes > 0 && `, ${bytes(e.value_bytes)}`}</summary>
          {open && <Value task={task} entry={e} />}
        </details>
      )}
    </li>
  );
}

/** Long journals are listed without values, so a value is loaded when it is opened. */
function Value({ task, entry: e }: { task: Task; entry: JournalEntry }) {
  const load = async (signal: AbortSignal) => {
    const found = (await get("tasks/{task_id}/steps", { task_id: task.id, after: e.number - 1 }, signal)).journal?.entries[0];
    return found?.number === e.number ? found.value : "";
  };
  const { data, error } = usePoll(e.value || task.redacted ? null : ["step value", task.id, e.number], load, { paused: true });
  const value = e.value || data;
  if (task.redacted) return <p class="faint">The viewer role does not show values.</p>;
  if (value === undefined) return <Pending error={error} rows={1} />;
  if (value) return <Stored base64={value} what="value" owner={`${task.id}-${e.number}`} />;
  return <p class="faint">The journal does not keep this value. {e.child_id ? "Open the child task to see its result." : keptValues}</p>;
}
