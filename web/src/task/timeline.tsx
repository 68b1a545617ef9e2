// A task's timeline. events.ts decides what it contains.

import { may } from "../access";
import { get } from "../api";
import { showTasks } from "../filter";
import { quote } from "../format";
import { usePoll } from "../query";
import type { JournalEntry, Task } from "../schema";
import { dateTime, moment, relative, useNow } from "../time";
import type { Run } from "../viewer/log";
import { retried, taskEvents } from "./events";
import "./timeline.css";

export function Timeline({ task, runs, entries }: { task: Task; runs: Run[] | undefined; entries: JournalEntry[] }) {
  const now = useNow();
  const query = { target: `task ${task.id}`, since: task.enqueued_at, limit: 50 };
  // The audit log adds detail but is not essential, and searching it is too expensive for the live stream.
  const load = (signal: AbortSignal) => get("audit", query, signal).then((page) => page.records);
  // Reading it requires the operator role, like a retry.
  const changes = usePoll(may("RetryTasks", task.queue) ? ["task changes", task.id] : null, load, { every: 60_000 }).data;
  return (
    <ol class="timeline">
      {taskEvents({ task, runs, changes, entries }, now).map((e, i) => (
        <li key={i} class={`${e.tone ? `is-${e.tone}` : ""} ${e.current ? "now" : ""}`}>
          <i />
          <div>
            <header>
              <span>
                {e.title} {e.remark && <em>{e.remark}</em>}
              </span>
              {e.at && e.title !== retried && (
                <time dateTime={e.at} title={`${dateTime(e.at)}, ${relative(e.at, now)}`}>
                  {moment(e.at, now)}
                </time>
              )}
            </header>
            {e.repeats && <a href={showTasks({ where: [`retry_of == ${quote(task.id)}`] })}>Find the new task</a>}
            {e.summary && <Message summary={e.summary} text={e.text} />}
          </div>
        </li>
      ))}
    </ol>
  );
}

/** The most informative line of a message, which unfolds to the full text. */
export function Message({ summary, text = summary }: { summary: string; text?: string }) {
  if (text.trim() === summary) return <div class="message">{summary}</div>;
  return (
    <details class="message">
      <summary>{summary}</summary>
      <pre tabIndex={0}>{text}</pre>
    </details>
  );
}
