// A task as a row of a table.

import type { ComponentChildren } from "preact";
import { finished, showTasks } from "./filter";
import { duration, plural, word } from "./format";
import { useGet } from "./query";
import { go, href } from "./route";
import type { Task } from "./schema";
import { unix, useNow } from "./time";
import { Panel, Pending, State, When } from "./ui/basics";
import "./task-rows.css";

interface RowProps {
  task: Task;
  queue?: boolean; // whether its queue is worth a column
  held?: string; // what keeps its queue's tasks from starting
  focused?: () => unknown;
  children?: ComponentChildren; // cells before the others
  [attribute: `aria-${string}`]: unknown;
  class?: string;
}

/** What a task is and how it is. A click anywhere opens it. */
export function TaskRow({ task: t, queue = true, held, focused, children, ...rest }: RowProps) {
  const to = href(["tasks", t.id]);
  const open = (e: MouseEvent) => {
    if (e.target instanceof Element && !e.target.closest("a, input, label") && !getSelection()?.toString()) go(to);
  };
  return (
    <tr {...rest} onClick={open}>
      {children}
      <td class="what">
        <a id={`row-${t.id}`} href={to} onFocus={focused}>
          {t.kind || t.id}
        </a>
        {t.kind && <small>{t.id}</small>}
      </td>
      {queue && <td class="where">{t.queue}</td>}
      <td class="how">
        <State of={t.state} />
      </td>
      <td class="detail">
        <Detail task={t} held={held} />
      </td>
      <td class="n when">
        <When at={finished(t.state) ? t.finished_at : t.enqueued_at} />
      </td>
    </tr>
  );
}

/** What is worth knowing of a task, by its state. */
function Detail({ task: t, held }: { task: Task; held?: string }) {
  const now = useNow();
  const error = t.errors.at(-1)?.message;
  const tried = t.retry_count > 0 && `${plural(t.retry_count, "failed attempt")}: `;
  switch (t.state) {
    case "running":
      return (
        <>
          {t.progress?.at && <progress max={100} value={t.progress.percent} aria-label={`${t.progress.percent} %`} />}
          {duration(Math.max(0, Math.floor(now - unix(t.started_at))))} on {t.worker_id} {t.progress?.message}
        </>
      );
    case "completed":
      return <>{t.started_at && t.finished_at && `Took ${duration(unix(t.finished_at) - unix(t.started_at))}`}</>;
    case "cancelled":
      return <>{t.reason && t.reason !== "cancelled" && word(t.reason)}</>;
    case "scheduled":
      return (
        <>
          Due <When at={t.run_at} />
          {error && `, after ${tried}${error}`}
        </>
      );
    case "blocked":
      return <>Waits for {plural(t.depends_on.length || t.dependencies.length, "task")}</>;
    case "pending":
      return <>{[held, error && `${tried || ""}${error}`].filter(Boolean).join(". ")}</>;
    default:
      return <>{error ? `${tried || ""}${error}` : t.reason && word(t.reason)}</>;
  }
}

const few = 10;

/** A queue's newest tasks: those that haven't finished, then those that have. */
export function Newest({ queue }: { queue: string }) {
  const query = { queue, newest_first: true, omit_payload: true, limit: few };
  const live = useGet("tasks", query, { every: 3000 });
  const over = useGet("tasks", { ...query, states: ["completed", "cancelled"] }, { every: 3000 });
  const error = live.error ?? over.error;
  const data =
    live.data &&
    over.data &&
    [...live.data.tasks.slice(0, Math.max(few / 2, few - over.data.tasks.length)), ...over.data.tasks].slice(0, few);
  return (
    <Panel title="Newest tasks" flush actions={<a href={showTasks({ queue })}>All unfinished</a>}>
      {!data ? (
        <Pending error={error} rows={4} />
      ) : data.length === 0 ? (
        <p class="none">It has none.</p>
      ) : (
        <table class="tasks few">
          <thead>
            <tr>
              <th class="what">Task</th>
              <th class="how">State</th>
              <th class="detail">Detail</th>
              <th class="n when">Since</th>
            </tr>
          </thead>
          <tbody>
            {data.map((t) => (
              <TaskRow key={t.id} task={t} queue={false} />
            ))}
          </tbody>
        </table>
      )}
    </Panel>
  );
}
