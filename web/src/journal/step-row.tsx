// One row of a task's waterfall, which unfolds to the entry's times, failed attempts and value.

import { ChevronDown, ChevronRight, RotateCcw } from "lucide";
import { useMemo, useState } from "preact/hooks";
import { get } from "../api";
import { finished } from "../filter";
import { bytes, duration, plural } from "../format";
import { usePoll } from "../query";
import { href } from "../route";
import type { JournalEntry, Task } from "../schema";
import { Message } from "../task/timeline";
import { exactTime } from "../time";
import { Button, Fact, Facts, Pending, State, When } from "../ui/basics";
import { Icon } from "../ui/icon";
import type { Axis } from "../ui/time-axis";
import { Lane } from "../ui/waterfall";
import { Stored } from "../viewer/stored";
import { CompleteButton } from "./complete";
import { elapsed, kindOf, remarks, signalOf, willRetry } from "./entries";
import type { LoadedJournal } from "./load";
import { retryFromStep } from "./rewind";
import { failureCount, presentOf, type Row, rowBars } from "./rows";
import { SignalButton } from "./signal";

interface Props {
  task: Task;
  row: Row;
  journal: LoadedJournal;
  axis: Axis;
  now: number;
  completable: boolean;
}

export function StepRow({ task, row, journal, axis, now, completable }: Props) {
  const e = row.entry;
  const [open, setOpen] = useState(false);
  const seconds = elapsed(e, presentOf(task, now));
  return (
    <li>
      <div class="journal-name" title={e.name}>
        <button type="button" aria-expanded={open} aria-label={`Details of ${e.name}`} onClick={() => setOpen(!open)}>
          <Icon of={open ? ChevronDown : ChevronRight} size={14} />
          {!e.child_id && <strong class="row-name">{e.name}</strong>}
        </button>
        {e.child_id && (
          <a class="row-name" href={href(["tasks", e.child_id])}>
            <strong>{e.name}</strong>
          </a>
        )}
        {e.kind !== "step" && <small class="faint">{kindOf(e)}</small>}
      </div>
      <Lane axis={axis} bars={rowBars(row, task, now)} />
      <span class="row-length">{seconds !== undefined && duration(e.state === "pending" ? Math.floor(seconds) : seconds)}</span>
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
      <div class="journal-more">
        <Remarks task={task} row={row} entries={journal.entries} />
        {isWaiting(task, e) && e.kind === "signal" && (
          <SignalButton small task={task} entries={journal.entries} name={signalOf(e)} aria-label={`Send signal ${signalOf(e)}`} />
        )}
        {completable && <CompleteButton task={task} name={e.name} />}
        {e.error && <Message summary={e.error.trim().split("\n")[0] ?? ""} text={e.error} />}
        {open && <Details task={task} row={row} />}
      </div>
    </li>
  );
}

const isWaiting = (task: Task, e: JournalEntry) => e.state === "pending" && !finished(task.state);

function Remarks({ task, row, entries }: { task: Task; row: Row; entries: JournalEntry[] }) {
  const { entry: e, backoff } = row;
  const retries = willRetry(task, backoff);
  const notes = useMemo(() => remarks(e, entries, retries), [e, entries, retries]);
  const timed = backoff && retries ? backoff : e;
  const failures = e.attempt ? 0 : failureCount(row); // the remark about the latest attempt has its number
  const parts = [
    failures > 0 && plural(failures, "earlier failed attempt"),
    ...notes,
    // A task can wait for a thousand children, and its state says so.
    e.awaited && e.kind !== "child" && "the task waits for it",
    isWaiting(task, timed) && timed.deadline && (
      <>
        {backoff ? "next attempt" : e.kind === "sleep" ? "ends" : "times out"} <When at={timed.deadline} future />
      </>
    ),
  ].filter(Boolean);
  if (parts.length === 0) return null;
  return <small class="faint">{parts.flatMap((part, i) => (i > 0 ? [" · ", part] : [part]))}</small>;
}

function Details({ task, row: { entry: e, failures } }: { task: Task; row: Row }) {
  const hasValue = (e.state === "done" || e.kind === "message") && e.kind !== "race" && (e.value_bytes > 0 || e.value_omitted);
  const instant = e.started_at === e.finished_at;
  return (
    <div class="journal-details">
      <Facts>
        <Fact name="Name">{e.name}</Fact>
        <Fact name={instant ? "Recorded" : "Started"}>{e.started_at && exactTime(e.started_at)}</Fact>
        <Fact name="Ended">{!instant && e.finished_at && exactTime(e.finished_at)}</Fact>
        <Fact name="Deadline">{e.deadline && exactTime(e.deadline)}</Fact>
        <Fact name="Saved">{e.kind === "checkpoint" && plural(e.revision, "time")}</Fact>
        {failures.map((f) => (
          <Fact key={f.at} name={`Attempt ${f.step_attempt} failed`}>
            {f.at && exactTime(f.at)}
            {f.worker_id && ` on ${f.worker_id}`}
            <Message summary={f.summary ?? f.message} text={f.message} />
          </Fact>
        ))}
        <Fact name={e.value_bytes > 0 ? `Value, ${bytes(e.value_bytes)}` : "Value"}>{hasValue && <Value task={task} entry={e} />}</Fact>
      </Facts>
    </div>
  );
}

const keptValues = "A task keeps large values only if its queue has --keep-step-values when it finishes, and up to 1 MiB in total.";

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
