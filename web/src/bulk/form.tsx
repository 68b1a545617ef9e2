// The dialog of a change that the browser makes itself, because the server has no bulk operation for it.

import type { ComponentChildren, FunctionComponent } from "preact";
import { useState } from "preact/hooks";
import { type Method, may } from "../access";
import { requestID } from "../api";
import { count, plural, word } from "../format";
import { usePoll } from "../query";
import type { Task, TaskState } from "../schema";
import { useDependents } from "../task/dependents";
import { Problem } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import type { Choice, Reading } from "./choice";
import { countGuarded, SkippedByGuard, useRetryForecast } from "./forecast";
import { inChunks, type Plan } from "./run";
import { countByState, StateCounts } from "./state-counts";
import { useRun } from "./use-run";
import "./form.css";

/** The states in which a task can be edited or moved. */
export const editable: TaskState[] = ["scheduled", "blocked", "pending", "dead_letter"];

export interface DialogProps {
  choice: Choice;
  /** Identifies the tasks, below the title. */
  about?: ComponentChildren;
  /** Whether `about` is still incomplete, so that the change cannot be confirmed yet. */
  waiting?: boolean;
  changed?: () => void;
  close: () => void;
}

export const showFor = (choice: Choice, Dialog: FunctionComponent<DialogProps>, changed?: () => void) =>
  show((close) => <Dialog choice={choice} changed={changed} close={close} />);

/** Loads the chosen tasks once, for a dialog. Closing the dialog stops the loading. */
export function useChosen(choice: Choice, reading: Reading) {
  const [key] = useState(requestID);
  const [read, progressed] = useState(0);
  const loaded = usePoll(["chosen", key], (signal) => choice.load(reading, signal, progressed), { paused: true });
  return { ...loaded, choice, reading, read };
}

type Chosen = ReturnType<typeof useChosen>;

const LeftOut = ({ tasks, why }: { tasks: number; why?: string }) =>
  tasks > 0 && why ? <p>{`${plural(tasks, "task is", "tasks are")} left out: ${why}.`}</p> : null;

/** Counts the tasks of a change by state, and says why any of the checked tasks were not loaded. */
export function ChosenSummary({ of: { data, error, read, choice, reading }, tasks }: { of: Chosen; tasks: Task[] }) {
  if (!data) return error ? <Problem error={error} /> : <p class="faint">Loading tasks…{read > 0 && ` ${count(read)} so far.`}</p>;
  const states = `applies to these states: ${reading.states.map((s) => word(s).toLowerCase()).join(", ")}`;
  const checked = choice.all ? data : choice.checked;
  const inOtherStates = checked.filter((t) => !reading.states.includes(t.state)).length;
  return (
    <>
      <StateCounts of={countByState(tasks.length ? tasks : data)} />
      {checked.length === 0 && <p>No tasks match. This action {states}.</p>}
      <LeftOut tasks={inOtherStates} why={`this action ${states}`} />
      <LeftOut tasks={checked.length - inOtherStates - data.length} why="changed since the page was loaded" />
    </>
  );
}

/** Tasks that a change leaves out, both in its dialog and just before each request. */
interface Exclusion {
  applies: (task: Task) => boolean;
  why?: string;
}

interface Props extends Omit<DialogProps, "choice">, Pick<Plan, "done" | "send"> {
  title: string;
  verb: string;
  /** The method that `send` calls. Tasks in queues for which the user may not call it are left out. */
  needs: Method;
  danger?: boolean;
  blocked?: boolean;
  chosen: Chosen;
  leaveOut?: Exclusion[];
  /** Whether the change is subject to the retry guard. */
  retries?: boolean;
  split?: (tasks: Task[]) => Task[][];
  children?: ComponentChildren;
}

/** Counts tasks by state, changes them, shows its progress and reports the outcome. */
export function BulkForm(props: Props) {
  const { chosen, verb, done, send, split = inChunks, leaveOut = [] } = props;
  const forbidden = { applies: (t: Task) => !may(props.needs, t.queue), why: "your access does not allow this change in their queue" };
  const exclusions = [forbidden, ...leaveOut];
  const byExclusion = Map.groupBy(chosen.data ?? [], (t) => exclusions.find((e) => e.applies(t)));
  const tasks = byExclusion.get(undefined) ?? [];
  const check = async (chunk: Task[], signal: AbortSignal) => {
    const current = await chosen.choice.only(chunk).load(chosen.reading, signal);
    return current.filter((t) => !leaveOut.some((e) => e.applies(t)));
  };
  const { submit, busy, run } = useRun(() => ({ done, chunks: split(tasks), check, send }), props.changed);
  const { guarded, exact } = useRetryForecast(props.retries && !run ? tasks : []);
  const dependents = useDependents(props.retries ? tasks : []);
  const expected = tasks.length - countGuarded(guarded);
  const counted = expected > 0 ? `${verb} ${exact ? "" : "up to "}${plural(expected, "task")}` : verb;
  return (
    <Form
      title={props.title}
      action={busy ? verb : run ? "Continue" : counted}
      danger={props.danger}
      blocked={!run && (props.blocked || props.waiting || dependents.loading || expected === 0)}
      run={async (request) => (await submit()) && dependents.retry(request)}
      close={props.close}
    >
      {props.about}
      <div aria-live="polite">
        <ChosenSummary of={chosen} tasks={tasks} />
        {exclusions.map((e, i) => (
          <LeftOut key={i} tasks={byExclusion.get(e)?.length ?? 0} why={e.why} />
        ))}
        <SkippedByGuard of={guarded} />
      </div>
      {/* The rest of the tasks must get the same change as the first. */}
      <fieldset class="bulk-fields" disabled={run !== undefined}>
        {props.children}
        {dependents.offer}
      </fieldset>
      {run && (
        <div class="wide-progress bulk-progress">
          <progress max={run.total} value={run.handled} aria-label="Progress" />
          <p>{run.summary()}</p>
        </div>
      )}
    </Form>
  );
}
