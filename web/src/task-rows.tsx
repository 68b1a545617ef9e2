// Tasks as table rows.

import type { ComponentChildren } from "preact";
import { type SearchParams, showTasks } from "./filter";
import { bytes, duration, fromBase64, isEncrypted, isStoredElsewhere, plural, word } from "./format";
import { AwaitedSignals } from "./journal/awaited";
import { isSuspended } from "./journal/entries";
import { usePoll } from "./query";
import { go, href } from "./route";
import type { Task } from "./schema";
import { lastError, whyDead } from "./task/give-up";
import { jobOf } from "./task/name";
import { TaskState } from "./task/state";
import { took } from "./task/took";
import { changedAt, previewBytes, searchPage } from "./task-search";
import { unix, useNow } from "./time";
import { Panel, Pending, When } from "./ui/basics";
import { readable } from "./viewer/json";
import "./task-rows.css";

interface RowProps {
  task: Task;
  /** Whether to show the queue. */
  queue?: boolean;
  /** Why it does not start, if it is pending. */
  held?: string;
  focused?: () => unknown;
  /** Leading cells. */
  children?: ComponentChildren;
  [attribute: `aria-${string}`]: unknown;
  class?: string;
}

/** A click anywhere in the row opens the task. */
export function TaskRow({ task: t, queue = true, held, focused, children, ...rest }: RowProps) {
  const to = href(["tasks", t.id]);
  const open = (e: MouseEvent) => {
    if (e.target instanceof Element && !e.target.closest("a, input, label, .box") && !getSelection()?.toString()) go(to);
  };
  const job = jobOf(t);
  const labels = Object.entries(t.labels).map(([key, value]) => `${key}=${value}`);
  const contents = [t.unique_key, payloadPreview(t), ...labels].filter(Boolean).join("  ");
  return (
    <tr {...rest} onClick={open}>
      {children}
      <td class="what">
        <a id={`row-${t.id}`} href={to} title={t.schedule ? job : undefined} onFocus={focused}>
          {job || t.id}
        </a>
        {job && <small>{t.id}</small>}
      </td>
      {queue && (
        <td class="where" title={t.queue}>
          {t.queue}
        </td>
      )}
      <td class="how" data-suspended={isSuspended(t)}>
        <TaskState task={t} />
      </td>
      <td class="detail">
        <div class="contents" title={contents}>
          {contents}
        </div>
        <div class="status">
          {t.origin_queue && `Failed in ${t.origin_queue} · `}
          <Status task={t} held={held} />
        </div>
      </td>
      <td class="n when">
        <When at={changedAt(t)} />
      </td>
    </tr>
  );
}

/** Returns the start of a payload on one line. The payload may be truncated in the middle of a character. */
function payloadPreview(t: Task): string {
  if (!t.payload) return "";
  if (isStoredElsewhere(t.payload)) return "Payload stored elsewhere";
  if (isEncrypted(t.payload)) return "Encrypted payload";
  const raw = fromBase64(t.payload).subarray(0, previewBytes);
  try {
    const stored = new TextDecoder("utf-8", { fatal: true }).decode(raw, { stream: true });
    const text = (/^\s*[[{"]/.test(stored) ? readable(stored) : stored).replace(/[\s\p{Cc}]+/gu, " ");
    return raw.length < t.payload_bytes ? `${text}…` : text;
  } catch {
    return `Binary payload, ${bytes(t.payload_bytes)}`;
  }
}

function Status({ task: t, held }: { task: Task; held?: string }) {
  const now = useNow();
  const step = t.failing_step;
  const last = step ?? lastError(t);
  const summary = `${step ? `Step “${step.step}”, attempt ${step.step_attempt}: ` : ""}${last?.summary ?? last?.message ?? ""}`;
  // The error of a task that has run again since must not look like the outcome of that run.
  const earlier = t.state === "completed" || t.state === "running";
  const after = (text: ComponentChildren) => (
    <>
      {text}
      {text && summary && " · "}
      {summary && (
        <span
          class={earlier ? undefined : "last-error"}
          title={`${plural(step?.step_attempt ?? t.retry_count, "failed attempt")}: ${summary}`}
        >
          {earlier ? `Earlier error: ${summary}` : summary}
        </span>
      )}
    </>
  );
  if (t.step_retry_at)
    return after(
      <>
        Next attempt <When at={t.step_retry_at} future />
      </>,
    );
  if (isSuspended(t)) {
    const signals = t.waiting_for?.length > 0 && (
      <>
        Waits for <AwaitedSignals names={t.waiting_for} most={3} />
      </>
    );
    const deadline = t.run_at && (
      <>
        {t.reason === "sleeping" ? "Resumes" : "Next deadline"} <When at={t.run_at} future />
      </>
    );
    return after(
      signals && deadline ? (
        <>
          {signals} · {deadline}
        </>
      ) : (
        signals || deadline
      ),
    );
  }
  switch (t.state) {
    case "running":
      return after(
        <>
          {t.progress?.at && <progress max={100} value={t.progress.percent} aria-label={`${t.progress.percent} %`} />}
          {duration(Math.max(0, Math.floor(now - unix(t.started_at))))} on {t.worker_id} {t.progress?.message}
        </>,
      );
    case "completed":
      return after(took(t));
    case "cancelled":
      return after(t.reason !== "cancelled" && word(t.reason));
    case "scheduled":
      return after(
        <>
          Due <When at={t.run_at} />
        </>,
      );
    case "blocked":
      if (t.predecessor && t.depends_on.length === 0) return after("Waiting for its previous run");
      return after(`Waiting for ${plural(t.depends_on.length || t.dependencies.length, "task")}`);
    case "pending":
      return after(held);
    default:
      return after(!(summary && ["failed", "attempts_exhausted"].includes(t.reason)) && whyDead(t));
  }
}

const few = 10;

/** A short table of tasks. */
export const FewTasks = ({ tasks, queue }: { tasks: Task[]; queue: boolean }) => (
  <table class="tasks few">
    <thead>
      <tr>
        <th class="what">Task</th>
        {queue && <th class="where">Queue</th>}
        <th class="how">State</th>
        <th class="detail">Payload and status</th>
        <th class="n when">Changed</th>
      </tr>
    </thead>
    <tbody>
      {tasks.map((t) => (
        <TaskRow key={t.id} task={t} queue={queue} />
      ))}
    </tbody>
  </table>
);

export const fewTasks = async (params: SearchParams, signal: AbortSignal) =>
  (await searchPage({ ...params, limit: few, payload_preview_bytes: previewBytes }, signal)).tasks;

/** A queue's newest live tasks, followed by its newest finished tasks. */
export function Newest({ queue }: { queue: string }) {
  const { data, error } = usePoll<Task[]>(
    ["newest", queue],
    async (signal) => {
      const [live, finished] = await Promise.all([
        fewTasks({ queue, states: ["scheduled", "blocked", "pending", "running", "dead_letter"] }, signal),
        fewTasks({ queue, states: ["completed", "cancelled"] }, signal),
      ]);
      const others = finished.filter((f) => !live.some((t) => t.id === f.id));
      return [...live.slice(0, Math.max(few / 2, few - others.length)), ...others].slice(0, few);
    },
    { every: 3000 },
  );
  return (
    <Panel title="Newest tasks" flush actions={<a href={showTasks({ queue })}>All tasks</a>}>
      {!data ? <Pending error={error} rows={4} /> : data.length ? <FewTasks tasks={data} queue={false} /> : <p class="none">No tasks.</p>}
    </Panel>
  );
}
