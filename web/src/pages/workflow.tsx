import { Ban, Pencil, RotateCcw } from "lucide";
import { may } from "../access";
import { get, post } from "../api";
import { finished } from "../filter";
import { duration, plural, quote, word } from "../format";
import { operate } from "../operate";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { Task, Workflow } from "../schema";
import { whyDead } from "../task/give-up";
import { Message } from "../task/timeline";
import { correctTask } from "../task-form";
import { unix } from "../time";
import { Button, Page, Panel, State, Warning, When } from "../ui/basics";
import { ask } from "../ui/dialog";
import { SearchField, setParams } from "../ui/listing";
import { note } from "../ui/notes";
import { Tabs } from "../ui/tabs";
import { Unavailable } from "../ui/unavailable";
import { Graph } from "../workflow/graph";
import {
  compensated,
  errorOf,
  filterSteps,
  groupOf,
  isRetrying,
  isRootFailure,
  listSteps,
  nameOf,
  readyToRetry,
  triggeredByFailures,
} from "../workflow/steps";
import { Waterfall } from "../workflow/waterfall";
import "./workflow.css";

const groups = ["dead_letter", "retrying", "running", "waiting", "completed", "cancelled"];

export function WorkflowPage({ id, route }: { id: string; route: Route }) {
  const { data, error } = useGet("workflows/{id}", { id, with_tasks: true }, { every: 2000 });
  if (!data)
    return (
      <Unavailable error={error} what="workflow" list="workflows">
        A workflow is kept for a day after its last task has finished.
      </Unavailable>
    );
  const { workflow: w, tasks: steps } = data;
  const group = route.query.get("state") ?? "";
  const matches = filterSteps(steps, route.query.get("q") ?? "", group);
  const tabs = groups
    .map((id) => ({ id, name: word(id), count: steps.filter((t) => groupOf(t) === id).length }))
    .filter((tab) => tab.count > 0 || tab.id === group);
  return (
    <Page
      above={<a href={href("workflows")}>Workflows</a>}
      title={
        <>
          {w.name || w.id} <State of={w.state} />
        </>
      }
      actions={<Actions workflow={w} steps={steps} />}
    >
      <p class="lead">
        {plural(w.tasks, "step")}, enqueued <When at={w.created_at} />
        {w.ended_at && `, took ${duration(unix(w.ended_at) - unix(w.created_at))}`}
      </p>
      <FailedSteps steps={steps} />
      <ReadySteps steps={steps} />
      <div class="step-filter">
        <SearchField route={route} label="Filter steps" />
        <div class="bar">
          <Tabs
            label="State"
            at={group}
            choose={(state) => setParams(route, { state })}
            of={[{ id: "", name: "All", count: steps.length }, ...tabs]}
          />
        </div>
      </div>
      {matches.length === 0 ? (
        <p class="none">{steps.length ? "No steps match." : "The steps were deleted, or their retention period has ended."}</p>
      ) : (
        <>
          <Panel flush>
            <Graph steps={steps} matches={matches} route={route} />
          </Panel>
          <Panel title="Timeline" flush>
            <Waterfall steps={steps} matches={matches} />
          </Panel>
        </>
      )}
    </Page>
  );
}

function Actions({ workflow: w, steps }: { workflow: Workflow; steps: Task[] }) {
  // An operation covers one queue or all, and a limited token may not start one for all.
  const queues = new Set(steps.filter((t) => t.state === "dead_letter").map((t) => t.queue));
  const [queue = ""] = !may("StartOperation", "*") && queues.size === 1 ? queues : [];
  const retry = () =>
    operate({
      action: "retry",
      selection: { queue, states: ["dead_letter"], where: `workflow_id == ${quote(w.id)}` },
      what: `the failed steps of ${w.name || "this workflow"}`,
      about: <TriggeredSteps steps={steps} />,
    });
  const cancel = () =>
    ask({
      title: "Cancel this workflow?",
      text: "All its unfinished tasks and dead letters will be cancelled.",
      action: "Cancel the workflow",
      danger: true,
      run: (request_id) => post("workflows/{id}:cancel", { id: w.id, request_id }),
      done: ({ tasks }) => (tasks > 0 ? "Cancelling the workflow" : "The workflow has already ended"),
    });
  return (
    <>
      {Boolean(w.counts?.dead_letter) && (
        <Button needs="StartOperation" queue={queue || "*"} icon={RotateCcw} onClick={retry}>
          Retry
        </Button>
      )}
      {(w.state === "running" || Boolean(w.counts?.dead_letter)) && (
        <Button needs="CancelWorkflow" icon={Ban} onClick={cancel} disabled={w.cancelling}>
          {w.cancelling ? "Cancelling" : "Cancel"}
        </Button>
      )}
    </>
  );
}

function TriggeredSteps({ steps }: { steps: Task[] }) {
  const triggered = triggeredByFailures(steps);
  const skipped = compensated(steps);
  if (skipped.length > 0) return <Warning>A retry skips the steps whose failures are compensated: {listSteps(skipped)}.</Warning>;
  if (triggered.length === 0) return null;
  return <Warning>A retry does not undo or stop the steps that these failures have already triggered: {listSteps(triggered)}.</Warning>;
}

function ReadySteps({ steps }: { steps: Task[] }) {
  const ready = readyToRetry(steps);
  if (ready.length === 0) return null;
  return <p class="why">The dependencies of these steps have since been retried, so a retry would run them: {listSteps(ready)}.</p>;
}

/** A workflow lists its steps without payloads. The form would repeat a step that has finished since it was shown. */
async function editStep({ id }: Task) {
  const { task } = await get("tasks/{id}", { id });
  if (finished(task.state)) throw new Error(`Task ${id} is ${task.state}: it has already finished, so it was not run again.`);
  correctTask(task);
}

const maxFailures = 5;

function FailedSteps({ steps }: { steps: Task[] }) {
  const failed = [...steps.filter(isRootFailure), ...steps.filter(isRetrying)];
  const notRun = steps.filter((t) => t.reason === "dependency_failed").length;
  const moreFailed = failed.slice(maxFailures).filter(isRootFailure).length;
  const moreRetrying = failed.slice(maxFailures).length - moreFailed;
  if (failed.length === 0) return null;
  return (
    <section class="problem failed-steps" aria-label="Failed steps">
      {failed.slice(0, maxFailures).map((t) => {
        const error = errorOf(t);
        const retrying = isRetrying(t);
        return (
          <div key={t.id}>
            <div class="grow">
              <strong>
                Step <a href={href(["tasks", t.id])}>{nameOf(t)}</a> {retrying ? "is retrying" : "failed"}
              </strong>
              <Message summary={error?.summary ?? (error?.message || (retrying ? "" : whyDead(t)))} text={error?.message || undefined} />
            </div>
            {!retrying && (
              <Button
                needs="CorrectTasks"
                queue={t.queue}
                small
                icon={Pencil}
                onClick={() => editStep(t).catch((e: Error) => note(e.message, true))}
              >
                Edit and run
              </Button>
            )}
          </div>
        );
      })}
      {moreFailed > 0 && <p>{plural(moreFailed, "more step")} failed.</p>}
      {moreRetrying > 0 && <p>{plural(moreRetrying, "more step is", "more steps are")} retrying.</p>}
      {notRun > 0 && <p>{plural(notRun, "dependent step")} did not run.</p>}
    </section>
  );
}
