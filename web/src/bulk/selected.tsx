// Retry, cancel and delete for selected tasks. For all tasks that match a filter, see operate.tsx.

import { useState } from "preact/hooks";
import { post } from "../api";
import { plural } from "../format";
import type { Task, TaskState } from "../schema";
import { unfinishedOnly } from "../task/retry-guard";
import { show } from "../ui/dialog";
import { chunks, loadTarget, parentsFirst, type Step, type Target, unchanged } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";

const ids = (tasks: Task[]) => chunks(tasks.map((t) => t.id));

interface Action {
  verb: string;
  done: string;
  text: string;
  states: TaskState[];
  plan: (tasks: Task[]) => Promise<Step[]> | Step[];
}

const retryable: TaskState[] = ["scheduled", "blocked", "dead_letter", "completed", "cancelled"];

/** A blocked task is retried only if it is retrying a step besides its wait. */
const canRetry = (t: Task) => t.state !== "blocked" || Boolean(t.failing_step);

export const actions = {
  retry: {
    verb: "Retry",
    done: "Retried",
    text: "The tasks run now, with a new set of attempts.",
    states: retryable,
    async plan(shown) {
      // A dead letter that someone else has retried in the meantime must not run twice.
      const tasks = parentsFirst(unchanged(shown, await loadTarget({ tasks: shown }, { states: retryable })));
      return [true, undefined, false].flatMap((unfinished_only) => {
        const group = tasks.filter((t) => unfinishedOnly(t) === unfinished_only);
        return ids(group).map(
          (ids): Step =>
            (request_id) =>
              post("tasks:retry", { ids, request_id, unfinished_only, keep_dependencies: true }),
        );
      });
    },
  },
  cancel: {
    verb: "Cancel",
    done: "Cancelled",
    text: "Workers are told to stop the tasks that are running.",
    states: ["scheduled", "blocked", "pending", "running", "dead_letter"],
    plan: (tasks) => ids(tasks).map((ids) => (request_id) => post("tasks:cancel", { ids, request_id })),
  },
  delete: {
    verb: "Delete",
    done: "Deleted",
    text: "The tasks and their payloads are deleted permanently.",
    states: ["scheduled", "blocked", "pending", "dead_letter", "completed", "cancelled"],
    plan: (tasks) =>
      [...new Set(tasks.map((t) => t.state))].flatMap((only_state) =>
        ids(tasks.filter((t) => t.state === only_state)).map(
          (ids) => (request_id) => post("tasks:delete", { ids, only_state, request_id }),
        ),
      ),
  },
} satisfies Record<string, Action>;

export type ActionName = keyof typeof actions;

export const changeSelected = (name: ActionName, target: Target) => show((close) => <Change name={name} target={target} close={close} />);

function Change({ name, ...dialog }: DialogProps & { name: ActionName }) {
  const { verb, done, text, states, plan }: Action = actions[name];
  const loaded = useTarget(dialog.target, states);
  // A dead letter that was retried and has completed since it was selected is no longer the task that the user chose.
  const selected = "tasks" in dialog.target ? dialog.target.tasks : [];
  const data = loaded.data && name === "retry" ? unchanged(selected, loaded.data).filter(canRetry) : loaded.data;
  const [again, setAgain] = useState(false);
  const inState = (state: TaskState) => (name === "retry" ? (data ?? []).filter((t) => t.state === state).length : 0);
  const [completed, cancelled] = [inState("completed"), inState("cancelled")];
  return (
    <TargetForm
      {...dialog}
      title={`${verb} the selected tasks`}
      verb={verb}
      done={done}
      danger={name !== "retry"}
      loaded={{ ...loaded, data }}
      tasks={completed > 0 && !again ? data?.filter((t) => t.state !== "completed") : data}
      plan={plan}
    >
      <p>{text}</p>
      {cancelled > 0 && <p>{plural(cancelled, "cancelled task is", "cancelled tasks are")} enqueued again.</p>}
      {completed > 0 && (
        <label class="check">
          <input type="checkbox" checked={again} onChange={(e) => setAgain(e.currentTarget.checked)} />
          <span>
            Run again: {plural(completed, "completed task")}
            <small>A new task repeats the work, including its side effects.</small>
          </span>
        </label>
      )}
    </TargetForm>
  );
}
