import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { requestID } from "../api";
import { plural, word } from "../format";
import { type Loaded, usePoll } from "../query";
import type { Task, TaskState } from "../schema";
import { Problem } from "../ui/basics";
import { Form } from "../ui/dialog";
import { countByState, StateCounts } from "./state-counts";
import { loadTarget, planRunner, report, type Step, type Target } from "./target";

export interface DialogProps {
  target: Target;
  /** Identifies the tasks, below the title. */
  about?: ComponentChildren;
  close: () => void;
}

/** Loads a target once, for a dialog. */
export function useTarget(target: Target, states: TaskState[], payloads = false): Loaded<Task[]> & { states: TaskState[] } {
  const [key] = useState(requestID);
  return { ...usePoll(["target", key], (signal) => loadTarget(target, { states, payloads, signal }), { paused: true }), states };
}

interface Props extends DialogProps {
  title: string;
  verb: string;
  /** The past tense of the verb. */
  done: string;
  danger?: boolean;
  blocked?: boolean;
  loaded: ReturnType<typeof useTarget>;
  /** The tasks to change, if not all that were loaded. */
  tasks?: Task[];
  plan: (tasks: Task[]) => Promise<Step[]> | Step[];
  children?: ComponentChildren;
}

/** A dialog that counts tasks by state, changes them, and reports the outcome. */
export function TargetForm({ target, about, loaded, tasks = loaded.data, verb, done, blocked, plan, children, ...form }: Props) {
  const [runPlan] = useState(planRunner);
  const run = async (id: string) => {
    const shown = tasks ?? [];
    report(done, shown.length, await runPlan(id, () => plan(shown)));
    target.changed?.();
  };
  const omitted = "tasks" in target && loaded.data ? target.tasks.length - loaded.data.length : 0;
  return (
    <Form {...form} action={tasks?.length ? `${verb} ${plural(tasks.length, "task")}` : verb} blocked={blocked || !tasks?.length} run={run}>
      {about}
      <div aria-live="polite">
        {loaded.data ? (
          <StateCounts of={countByState(tasks?.length ? tasks : loaded.data)} />
        ) : loaded.error ? (
          <Problem error={loaded.error} />
        ) : (
          <p class="faint">Loading tasks…</p>
        )}
        {(omitted > 0 || loaded.data?.length === 0) && (
          <p>
            {omitted > 0 ? `${plural(omitted, "selected task is", "selected tasks are")} left out.` : "No tasks match."} This action applies
            to these states: {loaded.states.map((s) => word(s).toLowerCase()).join(", ")}.
          </p>
        )}
      </div>
      {children}
    </Form>
  );
}
