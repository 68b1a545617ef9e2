import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Method, may } from "../access";
import { requestID } from "../api";
import { count, plural, word } from "../format";
import { usePoll } from "../query";
import type { Task } from "../schema";
import { Problem } from "../ui/basics";
import { Form } from "../ui/dialog";
import { countGuarded, SkippedByGuard, useRetryForecast } from "./forecast";
import { BulkRun, type Pace, type Step } from "./run";
import { countByState, StateCounts } from "./state-counts";
import { loadTarget, type Reading, type Target } from "./target";
import { useRun } from "./use-run";
import "./target-form.css";

export interface DialogProps {
  target: Target;
  /** Identifies the tasks, below the title. */
  about?: ComponentChildren;
  /** Whether `about` is still incomplete, so that the change cannot be confirmed yet. */
  waiting?: boolean;
  close: () => void;
}

/** Loads a target once, for a dialog. Closing the dialog stops the loading. */
export function useTarget(target: Target, reading: Reading) {
  const [key] = useState(requestID);
  const [read, progressed] = useState(0);
  const loaded = usePoll(["target", key], (signal) => loadTarget(target, reading, signal, progressed), { paused: true });
  return { ...loaded, target, reading, read };
}

type LoadedTarget = ReturnType<typeof useTarget>;

/** Counts the tasks of a change by state, and says why any of the chosen tasks could not be loaded. */
export function TargetSummary({ of: { data, error, read, target, reading }, tasks }: { of: LoadedTarget; tasks: Task[] }) {
  if (!data) return error ? <Problem error={error} /> : <p class="faint">Loading tasks…{read > 0 && ` ${count(read)} so far.`}</p>;
  const states = `applies to these states: ${reading.states.map((s) => word(s).toLowerCase()).join(", ")}`;
  const loaded = new Set(data.map((t) => t.id));
  const { remarks } = exclude(target.tasks?.filter((t) => !loaded.has(t.id)) ?? [], [
    { applies: (t) => !reading.states.includes(t.state), why: `this action ${states}` },
    { applies: () => true, why: "changed since the page was loaded" },
  ]);
  return (
    <>
      <StateCounts of={countByState(tasks.length ? tasks : data)} />
      {!target.tasks && data.length === 0 && <p>No tasks match. This action {states}.</p>}
      {remarks}
    </>
  );
}

/** Tasks that a change would not affect, and why. The reason follows "3 tasks are left out:". */
interface Exclusion {
  applies: (task: Task) => boolean;
  why: string;
}

/** Returns the tasks to which no exclusion applies, and a sentence for each exclusion that took some. */
function exclude(tasks: Task[], exclusions: Exclusion[]) {
  const remarks: ComponentChildren[] = [];
  let rest = tasks;
  for (const { applies, why } of exclusions) {
    const kept = rest.filter((t) => !applies(t));
    if (kept.length < rest.length)
      remarks.push(
        <p>
          {plural(rest.length - kept.length, "task is", "tasks are")} left out: {why}.
        </p>,
      );
    rest = kept;
  }
  return { tasks: rest, remarks };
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
  /** By default, each step is checked and sent on its own. */
  pace?: Pace;
  children?: ComponentChildren;
}

/** A dialog that counts tasks by state, changes them, shows its progress and reports the outcome. */
export function TargetForm(props: Props) {
  const { target, about, loaded, verb, done, needs, leaveOut = [], plan, pace = { parallel: 1, checked: 1 } } = props;
  const forbidden = { applies: (t: Task) => !may(needs, t.queue), why: "your access does not allow this change in their queue" };
  const { tasks, remarks } = exclude(props.tasks ?? loaded.data ?? [], [forbidden, ...leaveOut]);
  const check = (next: Task[], signal: AbortSignal) =>
    loadTarget({ ...target, tasks: next }, { states: [...new Set(next.map((t) => t.state))], same: loaded.reading.same }, signal);
  const { submit, busy, run } = useRun({
    prepare: async (signal) => new BulkRun(done, tasks.length, await plan(tasks, signal), check),
    pace,
    changed: target.changed,
  });
  const started = busy || run !== undefined;
  const { guarded, exact } = useRetryForecast(props.retries && !started ? tasks : []);
  const expected = tasks.length - countGuarded(guarded);
  const counted = expected > 0 ? `${verb} ${exact ? "" : "up to "}${plural(expected, "task")}` : verb;
  return (
    <Form
      title={props.title}
      action={busy ? verb : run ? "Continue" : counted}
      danger={props.danger}
      blocked={!run && (props.blocked || props.waiting || expected === 0)}
      run={submit}
      close={props.close}
    >
      {about}
      <div aria-live="polite">
        <TargetSummary of={loaded} tasks={tasks} />
        {remarks}
        <SkippedByGuard of={guarded} />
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
