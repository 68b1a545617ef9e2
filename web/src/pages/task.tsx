import { CircleQuestionMark, TriangleAlert } from "lucide";
import { showTasks } from "../filter";
import { Explanation, Finding } from "../health/verdict";
import { expectedSignal } from "../journal/entries";
import { useJournal } from "../journal/load";
import { SignalButton } from "../journal/signal";
import { StepsPanel } from "../journal/steps";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { Task } from "../schema";
import { TaskActions } from "../task/actions";
import { TaskDetails } from "../task/details";
import { errorText, lastError, whyDead } from "../task/give-up";
import { jobOf } from "../task/name";
import { RunningStep } from "../task/running-step";
import { TaskState } from "../task/state";
import { Message, Timeline } from "../task/timeline";
import { relative, unix, useNow } from "../time";
import { CopyButton, Page, Panel, When } from "../ui/basics";
import { Icon } from "../ui/icon";
import { Unavailable } from "../ui/unavailable";
import { OutputPanel } from "../viewer/output";
import { useOutput } from "../viewer/read-output";
import { Stored } from "../viewer/stored";
import "./task.css";

export function TaskPage({ route }: { route: Route }) {
  const { data, error } = useGet("tasks/{id}", { id: route.path[1] ?? "" }, { every: 2000 });
  if (data) return <TaskView task={data.task} />;
  return (
    <Unavailable error={error} what="task" list="tasks">
      It was deleted, or its retention period has ended.
    </Unavailable>
  );
}

function TaskView({ task: t }: { task: Task }) {
  const output = useOutput(t);
  const journal = useJournal(t);
  const hasSteps = Boolean(t.journal?.total);
  return (
    <Page
      above={
        <>
          <a href={href("tasks")}>Tasks</a> / <a href={showTasks({ queue: t.queue })}>{t.queue}</a>
        </>
      }
      title={
        <>
          {jobOf(t) || "Task"} <TaskState task={t} />
        </>
      }
      actions={
        <>
          {hasSteps && (
            <SignalButton
              task={t}
              entries={journal.entries}
              name={expectedSignal(journal.entries)}
              look={t.reason === "waiting_for_signal" ? "main" : undefined}
            />
          )}
          <TaskActions task={t} />
        </>
      }
    >
      <div class="id">
        <code>{t.id}</code>
        <CopyButton text={t.id} what="ID" />
      </div>
      {t.state === "dead_letter" && <Cause task={t} />}
      {t.cancel_at && t.state === "running" && (
        <Finding bad={false}>
          The task is being cancelled. {t.cancel_delivered ? "Its handler may compensate" : "Its handler has not been told yet"}, and the
          grace period ends <When at={t.cancel_at} future />.
        </Finding>
      )}
      <RunningStep task={t} />
      {["scheduled", "blocked", "pending"].includes(t.state) && <WaitReasons id={t.id} />}
      {hasSteps && <StepsPanel key={t.id} task={t} journal={journal} />}
      <div class="split">
        <div>
          <Panel title="Payload">
            {t.payload ? (
              <Stored base64={t.payload} what="payload" owner={t.id} />
            ) : (
              <p class="faint">{t.redacted ? "The viewer role does not show payloads, results or output." : "No payload."}</p>
            )}
          </Panel>
          {t.result && (
            <Panel title="Result">
              <Stored base64={t.result} what="result" owner={t.id} />
            </Panel>
          )}
          <Panel title="Timeline">
            <Timeline task={t} runs={output?.runs} entries={journal.entries} />
          </Panel>
          {output && <OutputPanel id={t.id} output={output} />}
        </div>
        <Panel title="Details">
          <TaskDetails task={t} />
        </Panel>
      </div>
    </Page>
  );
}

function Cause({ task }: { task: Task }) {
  const error = lastError(task);
  return (
    <div class="problem cause">
      <Icon of={TriangleAlert} />
      <div class="grow">
        <strong>{whyDead(task)}</strong>
        {error?.message && <Message summary={error.summary ?? error.message} text={errorText(error)} />}
      </div>
    </div>
  );
}

/** The server's explanation of why the task is not running. */
function WaitReasons({ id }: { id: string }) {
  const now = useNow();
  const reasons = useGet("tasks/{id}:explain", { id }, { every: 2000 }).data?.reasons;
  if (!reasons?.length) return null;
  return (
    <div class="why">
      <Icon of={CircleQuestionMark} size={18} />
      <div>
        <h2 class="hidden">Why the task is not running</h2>
        {reasons.map((r) => (
          <p key={r.code}>
            <Explanation text={`The task ${r.message}.`} />
            {r.until && unix(r.until) > now && <span class="faint"> This ends {relative(r.until, now)}.</span>}
          </p>
        ))}
      </div>
    </div>
  );
}
