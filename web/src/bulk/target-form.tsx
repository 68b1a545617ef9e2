import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Method, may } from "../access";
import { requestID } from "../api";
import { count, plural, word } from "../format";
import { usePoll } from "../query";
import type { Task, TaskState } from "../schema";
import { isAsShown } from "../task/shown";
import { Problem } from "../ui/basics";
import { Form } from "../ui/dialog";
import { SkippedByGuard, useRetryForecast } from "./forecast";
import { BulkRun, type Step } from "./run";
import { countByState, StateCounts } from "./state-counts";
import { loadTarget, type Target } from "./target";
import { useRun } from "./use-run";
import "./target-form.css";

export interface DialogProps {
  target: Target;
  /** Identifies the tasks, below the title. */
  about?: ComponentChildren;
  close: () => void;
}

/** Loads a target once, for a dialog. Closing the dialog stops the loading. */
export function useTarget(target: Target, states: TaskState[], payloads = false) {
  const [key] = useState(requestID);
  const [read, progressed] = useState(0);
  const loaded = usePoll(["target", key], (signal) => loadTarget(target, { states, payloads, signal, progressed }), { paused: true });
  return { ...loaded, states, read };
}

type LoadedTarget = ReturnType<typeof useTarget>;

export const LoadingTarget = ({ of: { error, read } }: { of: LoadedTarget }) =>
  error ? <Problem error={error} /> : <p class="faint">Loading tasks…{read > 0 && ` ${count(read)} so far.`}</p>;

/** Tasks that a change would not affect, and why. The reason follows "3 tasks are left out:". */
interface Exclusion {
  applies: (task: Task) => boolean;
  why: string;
}

/** Returns the tasks to which no exclusion applies, and a sentence for each exclusion that took some. */
function exclude(tasks: Task[], exclusions: Exclusion[]) {
  const remarks: string[] = [];
  let rest = tasks;
  for (const { applies, why } of exclusions) {
    const kept = rest.filter((t) => !applies(t));
    if (kept.length < rest.length) remarks.push(`${plural(rest.length - kept.length, "task is", "tasks are")} left out: ${why}.`);
    rest = kept;
  }
  return { tasks: rest, remarks };
}

/** A task that has changed since the page showed it is no longer the one that the user chose. */
function changedSinceSelected(target: Target): Exclusion {
  const selected = new Map("tasks" in target ? target.tasks.map((t) => [t.id, t]) : []);
  return { applies: (t) => !isAsShown(selected.get(t.id) ?? t, t), why: "the state or queue has changed since the page was loaded" };
}

interface Props extends DialogProps {
  title: string;
  verb: string;
  /** The past tense of the verb. */
  done: string;
  /** The method that the steps call. Tasks in queues for which the user may not call it are left out. */
  needs: Method;
  danger?: boolean;
  blocked?: boolean;
  loaded: LoadedTarget;
  /** The tasks to change, if not all that were loaded. */
  tasks?: Task[];
  leaveOut?: Exclusion[];
  /** Whether the change is subject to the retry guard. */
  retries?: boolean;
  plan: (tasks: Task[], signal: AbortSignal) => Promise<Step[]> | Step[];
  /** How many steps may be in flight, if their order does not matter. */
  parallel?: number;
  children?: ComponentChildren;
}

/** A dialog that counts tasks by state, changes them, shows its progress and reports the outcome. */
export function TargetForm(props: Props) {
  const { target, about, loaded, verb, done, needs, leaveOut = [], plan, parallel = 1 } = props;
  const forbidden = { applies: (t: Task) => !may(needs, t.queue), why: "your access does not allow this change in their queue" };
  const { tasks, remarks } = exclude(props.tasks ?? loaded.data ?? [], [changedSinceSelected(target), forbidden, ...leaveOut]);
  const { submit, busy, run } = useRun({
    prepare: async (signal) => new BulkRun(done, tasks.length, await plan(tasks, signal)),
    parallel,
    changed: target.changed,
  });
  const started = busy || run !== undefined;
  const { skipped, exact } = useRetryForecast(props.retries && !started ? tasks : []);
  const expected = tasks.length - skipped;
  const counted = expected > 0 ? `${verb} ${exact ? "" : "up to "}${plural(expected, "task")}` : verb;
  const omitted = "tasks" in target && loaded.data ? target.tasks.length - loaded.data.length : 0;
  return (
    <Form
      title={props.title}
      action={busy ? verb : run ? "Continue" : counted}
      danger={props.danger}
      blocked={!run && (props.blocked || expected === 0)}
      run={submit}
      close={props.close}
    >
      {about}
      <div aria-live="polite">
        {loaded.data ? <StateCounts of={countByState(tasks.length ? tasks : loaded.data)} /> : <LoadingTarget of={loaded} />}
        {(omitted > 0 || loaded.data?.length === 0) && (
          <p>
            {omitted > 0 ? `${plural(omitted, "selected task is", "selected tasks are")} left out.` : "No tasks match."} This action applies
            to these states: {loaded.states.map((s) => word(s).toLowerCase()).join(", ")}.
          </p>
        )}
        {remarks.map((remark) => (
          <p key={remark}>{remark}</p>
        ))}
        <SkippedByGuard tasks={skipped} />
      </div>
      {/* The rest of the tasks must get the same change as the first. */}
      <fieldset class="bulk-fields" disabled={started}>
        {props.children}
      </fieldset>
      {started && (
        <div class="wide-progress bulk-progress">
          <progress max={run?.total} value={run?.handled ?? 0} aria-label="Progress" />
          <p>{run?.summary() ?? "Checking the tasks…"}</p>
        </div>
      )}
    </Form>
  );
}
