import { Ban, CircleQuestionMark, CopyPlus, Pencil, Play, RotateCcw, SearchX, Trash2, Undo2 } from "lucide";
import type { ComponentChildren } from "preact";
import { get, post } from "../api";
import { finished, showTasks } from "../filter";
import { died, duration, plural, quote, word } from "../format";
import { Failure } from "../http";
import { Output } from "../output";
import { useGet, usePoll } from "../query";
import { go, href, type Route } from "../route";
import type { Reason, Task } from "../schema";
import { correctTask, taskLike } from "../task-form";
import { dateTime, moment, relative, unix, useNow } from "../time";
import { ActionButton } from "../ui/action";
import { Button, CopyButton, Empty, Fact, Facts, Page, Panel, Pending, State, Stored, Tag, When } from "../ui/basics";
import { ask } from "../ui/dialog";
import { Icon } from "../ui/icon";
import "./task.css";
import "../timeline.css";

interface Known {
  task: Task;
  reasons: Reason[];
  workflow: string; // its name
  parents: { task_id: string; task: Task | undefined }[]; // without a task: it isn't known any more
}

/** Loads a task and its context. Related objects may be deleted before the task, so their errors are ignored. */
function useTask(id: string): { data: Known | undefined; error: Failure | undefined } {
  const { data, error } = useGet("tasks/{id}", { id }, { every: 2000 });
  const task = data?.task;
  const waits = task && !finished(task.state) && task.state !== "running" && task.state !== "dead_letter";
  const reasons = useGet("tasks/{id}:explain", waits ? { id } : null, { every: 2000 }).data?.reasons ?? [];
  const workflow = useGet("workflows/{id}", task?.workflow_id ? { id: task.workflow_id } : null).data?.workflow.name ?? "";
  const ids = task?.dependencies.length ? task.dependencies.map((d) => d.task_id ?? "") : (task?.depends_on ?? []);
  const loadParent = (id: string, signal: AbortSignal) =>
    get("tasks/{id}", { id, omit_payload: true }, signal).then((r) => r.task, ignoreRejection);
  const known = usePoll(ids.length ? ["parents", ids] : null, (signal) =>
    Promise.all(ids.slice(0, 20).map((id) => loadParent(id, signal))),
  ).data;
  return { data: task && { task, reasons, workflow, parents: ids.map((task_id, i) => ({ task_id, task: known?.[i] })) }, error };
}

function ignoreRejection(error: unknown): undefined {
  if (!(error instanceof Failure) || error.transient) throw error;
}

export function TaskPage({ route }: { route: Route }) {
  const id = route.path[1] ?? "";
  const { data, error } = useTask(id);
  if (error && !error.transient && (error.status === 404 || !data))
    return (
      <Empty icon={SearchX} title={error.status === 404 ? "This task isn't there" : "This is no task's ID"}>
        <p>{error.status === 404 ? "It was deleted, or finished so long ago that it isn't kept any more." : error.message}</p>
        <a href={href("tasks")}>All tasks</a>
      </Empty>
    );
  if (!data) return <Pending error={error} rows={10} />;
  const { task: t, reasons } = data;
  return (
    <Page
      above={
        <>
          <a href={href("tasks")}>Tasks</a> / <a href={showTasks({ queue: t.queue })}>{t.queue}</a>
        </>
      }
      title={
        <>
          {t.kind || "Task"} <State of={t.state} />
        </>
      }
      actions={<Actions task={t} />}
    >
      <div class="id">
        <code>{t.id}</code>
        <CopyButton text={t.id} what="ID" />
      </div>
      {reasons.length > 0 && <Why reasons={reasons} />}
      <div class="split">
        <div>
          <Panel title="What happened">
            <Timeline task={t} />
          </Panel>
          {!t.redacted && <Output task={t} />}
          <Panel title="Payload">
            {t.payload ? (
              <Stored base64={t.payload} what="Payload" />
            ) : (
              <p class="faint">{t.redacted ? "The viewer role does not show payloads, results or output." : "It has none."}</p>
            )}
          </Panel>
          {t.result && (
            <Panel title="Result">
              <Stored base64={t.result} what="Result" />
            </Panel>
          )}
        </div>
        <Panel title="Details">
          <Details of={data} />
        </Panel>
      </div>
    </Page>
  );
}

function Actions({ task: t }: { task: Task }) {
  const call = async (action: "retry" | "reset" | "cancel" | "delete", request_id: string, follow = false) => {
    const { results } = await post(`tasks:${action}`, { ids: [t.id], request_id });
    const result = results[0];
    if (result?.error) throw new Error(result.error.message);
    if (follow && result?.new_id) go(href(["tasks", result.new_id]));
  };
  const over = finished(t.state);
  const inFlow = t.workflow_id && !over;
  return (
    <>
      {t.state === "scheduled" && (
        <ActionButton needs="operate" queue={t.queue} icon={Play} look="main" run={(id) => call("retry", id)} done="It runs now">
          Run now
        </ActionButton>
      )}
      {(t.state === "dead_letter" || over) && (
        <ActionButton
          needs="operate"
          queue={t.queue}
          icon={RotateCcw}
          look="main"
          run={(id) => call("retry", id, true)}
          done={over ? "A new task was enqueued" : "It runs again"}
        >
          {over ? "Run again" : "Retry"}
        </ActionButton>
      )}
      {t.state !== "running" && !inFlow && (
        <Button needs="operate" queue={t.queue} icon={Pencil} onClick={() => correctTask(t)}>
          Edit and run
        </Button>
      )}
      <Button needs="produce" queue={t.queue} icon={CopyPlus} onClick={() => taskLike(t)}>
        Enqueue one like it
      </Button>
      {t.state === "running" && (
        <Button
          needs="operate"
          queue={t.queue}
          icon={Undo2}
          onClick={() =>
            ask({
              title: "Take it from its worker?",
              text: "It goes back to its queue and runs again. This doesn't count as an attempt.",
              action: "Take it back",
              run: (id) => call("reset", id),
              done: "It is back in its queue",
            })
          }
        >
          Take back
        </Button>
      )}
      {!over && (
        <Button
          needs="produce"
          queue={t.queue}
          icon={Ban}
          onClick={() =>
            ask({
              title: "Cancel this task?",
              text:
                t.state === "running"
                  ? `The worker ${t.worker_id} is told to stop.`
                  : "It won't run any more. Tasks that wait for it to complete won't either.",
              action: "Cancel the task",
              danger: true,
              run: (id) => call("cancel", id),
              done: "Cancelled",
            })
          }
        >
          Cancel
        </Button>
      )}
      {t.state !== "running" && (
        <Button
          needs="operate"
          queue={t.queue}
          icon={Trash2}
          aria-label="Delete"
          title="Delete"
          onClick={() =>
            ask({
              title: "Delete this task?",
              text: "It is gone for good, with its payload and errors.",
              action: "Delete",
              danger: true,
              run: async (id) => {
                await call("delete", id);
                go(href("tasks"));
              },
              done: "Deleted",
            })
          }
        />
      )}
    </>
  );
}

/** Why it isn't running, in the server's words. */
function Why({ reasons }: { reasons: Reason[] }) {
  const now = useNow();
  return (
    <div class="why">
      <Icon of={CircleQuestionMark} size={18} />
      <div>
        <h2 class="hidden">Why it isn't running</h2>
        {reasons.map((r) => (
          <p key={r.code}>
            It {r.message}.{r.until && <span class="faint"> That ends {relative(r.until, now)}.</span>}
          </p>
        ))}
      </div>
    </div>
  );
}

interface Step {
  at: string | undefined;
  tone: string;
  title: ComponentChildren;
  text?: string | undefined;
  after?: string; // how long it took until then
}

function steps(t: Task, now: number): Step[] {
  const out: Step[] = [
    {
      at: t.enqueued_at,
      tone: "",
      title: t.schedule ? <>Enqueued by the schedule {t.schedule}</> : t.retry_of ? <>Enqueued to run another task again</> : "Enqueued",
    },
  ];
  const shown = t.errors.length;
  if (t.retry_count > shown)
    out.push({ at: undefined, tone: "faint", title: `${plural(t.retry_count - shown, "failed attempt")} before these` });
  for (const e of t.errors)
    out.push({
      after: `${duration(Math.max(0, unix(e.at) - unix(out.at(-1)?.at ?? e.at)))} later`,
      at: e.at,
      tone: "is-dead_letter",
      title: `${attempt(e.attempt)} ${causes[e.cause] ?? "failed"}${e.worker_id ? ` on ${e.worker_id}` : ""}`,
      text: e.message,
    });
  const last = t.errors.at(-1);
  const later = t.started_at && (!last || unix(t.started_at) > unix(last.at));
  if (later) {
    const waited =
      !last && t.enqueued_at
        ? unix(t.started_at) - Math.max(unix(t.enqueued_at), unix(t.run_at) < unix(t.started_at) ? unix(t.run_at) : 0)
        : 0;
    const progress = t.state === "running" && t.progress?.at ? `${t.progress.percent} % ${t.progress.message}` : undefined;
    out.push({
      at: t.started_at,
      tone: "is-running",
      title: `${attempt(t.attempt)} started${t.worker_id ? ` on ${t.worker_id}` : ""}`,
      text: progress,
      ...(waited > 0.001 && { after: `waited ${duration(waited)}` }),
    });
  }
  const ran = later && t.finished_at ? `ran for ${duration(unix(t.finished_at) - unix(t.started_at))}` : "";
  if (t.state === "completed" || t.state === "cancelled" || t.state === "dead_letter")
    out.push({
      at: t.finished_at,
      tone: `is-${t.state}`,
      title: t.state === "dead_letter" ? `Became a dead letter: ${died(t.reason).toLowerCase()}` : word(t.state),
      ...(ran && { after: ran }),
    });
  else if (t.state === "running")
    out.push({
      at: undefined,
      tone: "is-running now",
      title: `Running for ${duration(Math.max(0, Math.floor(now - unix(t.started_at))))}`,
    });
  else if (t.state === "scheduled") out.push({ at: t.run_at, tone: "is-scheduled now", title: t.attempt ? "Runs again" : "Runs" });
  else
    out.push({ at: undefined, tone: `is-${t.state} now`, title: t.state === "blocked" ? "Waits for other tasks" : "Waits for a worker" });
  return out;
}

const attempt = (n: number) => `Attempt ${n}`;
const causes: Record<string, string> = { permanent: "failed permanently", timeout: "took too long", worker_lost: "lost its worker" };

function Timeline({ task }: { task: Task }) {
  const now = useNow();
  return (
    <ol class="timeline">
      {steps(task, now).map((s, i) => (
        <li key={i} class={s.tone}>
          <i />
          <div>
            <span>{s.title}</span>
            {s.after && <em>{s.after}</em>}
            {s.text && <pre>{s.text}</pre>}
          </div>
          {s.at && (
            <time dateTime={s.at} title={`${dateTime(s.at)}, ${relative(s.at, now)}`}>
              {moment(s.at, now)}
            </time>
          )}
        </li>
      ))}
    </ol>
  );
}

const pairs = (map: Record<string, string>) => Object.entries(map).map(([k, v]) => <Tag key={k}>{`${k}=${v}`}</Tag>);

function Details({ of: { task: t, workflow, parents } }: { of: Known }) {
  return (
    <Facts>
      <Fact name="Queue">
        <a href={href(["queues", t.queue])}>{t.queue}</a>
      </Fact>
      <Fact name="Kind">{t.kind && <a href={showTasks({ kind: t.kind, queue: t.queue })}>{t.kind}</a>}</Fact>
      <Fact name="Attempts">
        {t.attempt} of {t.max_attempts}
      </Fact>
      <Fact name="Priority">{t.priority}</Fact>
      <Fact name="Worker">{t.worker_id && <a href={showTasks({ worker: t.worker_id, state: "running" })}>{t.worker_id}</a>}</Fact>
      <Fact name="Enqueued">
        <When at={t.enqueued_at} />
      </Fact>
      <Fact name="Timeout">{t.timeout_seconds > 0 && duration(t.timeout_seconds)}</Fact>
      <Fact name="Expires">{t.expires_at && <When at={t.expires_at} />}</Fact>
      <Fact name="Labels">{Object.keys(t.labels).length > 0 && pairs(t.labels)}</Fact>
      <Fact name="Requires">{Object.keys(t.require).length > 0 && pairs(t.require)}</Fact>
      <Fact name="Unique key">{t.unique_key}</Fact>
      <Fact name="Fair key">{t.fair_key}</Fact>
      <Fact name="Singleton key">{t.ordered ? `${t.singleton_key} (ordered)` : t.singleton_key}</Fact>
      <Fact name="Sticky key">{t.sticky_key}</Fact>
      <Fact name="Schedule">{t.schedule && <a href={href(["schedules", t.schedule])}>{t.schedule}</a>}</Fact>
      <Fact name="Workflow">{t.workflow_id && <a href={href(["workflows", t.workflow_id])}>{workflow || t.workflow_id}</a>}</Fact>
      <Fact name="Step">{t.ref}</Fact>
      <Fact name="Batch">{t.batch_id && <a href={href(["batches", t.batch_id])}>{t.batch_id}</a>}</Fact>
      <Fact name="Runs again">{t.retry_of && <a href={href(["tasks", t.retry_of])}>{t.retry_of}</a>}</Fact>
      <Fact name={t.state === "blocked" ? "Waits for" : "Runs after"}>
        {parents.length > 0 &&
          parents.map((p) => (
            <div key={p.task_id}>
              <a href={href(["tasks", p.task_id])}>{p.task?.ref || p.task?.kind || p.task_id}</a> {p.task && <State of={p.task.state} />}
            </div>
          ))}
      </Fact>
      <Fact name="Same error">
        {t.fingerprint && t.state === "dead_letter" && (
          <a href={showTasks({ state: "dead_letter", where: [`fingerprint == ${quote(t.fingerprint)}`] })}>Tasks with it</a>
        )}
      </Fact>
    </Facts>
  );
}
