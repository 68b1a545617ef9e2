// Retry, cancel and delete for selected tasks. For all tasks that match a filter, see operate.tsx.

import { useState } from "preact/hooks";
import type { Method } from "../access";
import { post } from "../api";
import { plural } from "../format";
import type { Task, TaskState } from "../schema";
import { keepsWaiting, unfinishedOnly } from "../task/retry-guard";
import { show } from "../ui/dialog";
import type { Step } from "./run";
import { inChunks, loadTarget, parentsFirst, type Target, unchanged } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";

const ids = (tasks: Task[]) => tasks.map((t) => t.id);

interface Action {
  verb: string;
  done: string;
  text: string;
  states: TaskState[];
  needs: Method;
  plan: (tasks: Task[], signal: AbortSignal) => Promise<Step[]> | Step[];
}

const retryable: TaskState[] = ["scheduled", "blocked", "dead_letter", "completed", "cancelled"];

export const actions = {
  retry: {
    verb: "Retry",
    done: "Retried",
    text: "The tasks run now, with a new set of attempts.",
    states: retryable,
    needs: "RetryTasks",
    async plan(shown, signal) {
      // A dead letter that someone else has retried in the meantime must not run twice.
      const tasks = parentsFirst(unchanged(shown, await loadTarget({ tasks: shown }, { states: retryable, signal })));
      return [true, undefined, false].flatMap((unfinished_only) => {
        const group = tasks.filter((t) => unfinishedOnly(t) === unfinished_only);
        return inChunks(ids(group), (ids, request_id, signal) =>
          post("tasks:retry", { ids, request_id, unfinished_only, keep_dependencies: true }, signal),
        );
      });
    },
  },
  cancel: {
    verb: "Cancel",
    done: "Cancelled",
    text: "Workers are told to stop the tasks that are running.",
    states: ["scheduled", "blocked", "pending", "running", "dead_letter"],
    needs: "CancelTasks",
    plan: (tasks) => inChunks(ids(tasks), (ids, request_id, signal) => post("tasks:cancel", { ids, request_id }, signal)),
  },
  delete: {
    verb: "Delete",
    done: "Deleted",
    text: "The tasks and their payloads are deleted permanently.",
    states: ["scheduled", "blocked", "pending", "dead_letter", "completed", "cancelled"],
    needs: "DeleteTasks",
    plan: (tasks) =>
      [...new Set(tasks.map((t) => t.state))].flatMap((only_state) =>
        inChunks(ids(tasks.filter((t) => t.state === only_state)), (ids, request_id, signal) =>
          post("tasks:delete", { ids, only_state, request_id }, signal),
        ),
      ),
  },
} satisfies Record<string, Action>;

export type ActionName = keyof typeof actions;

export const changeSelected = (name: ActionName, target: Target) => show((close) => <Change name={name} target={target} close={close} />);

function Change({ name, ...dialog }: DialogProps & { name: ActionName }) {
  const { verb, done, text, states, needs, plan }: Action = actions[name];
  const loaded = useTarget(dialog.target, states);
  // A dead letter that was retried and has completed since it was selected is no longer the task that the user chose.
  const selected = "tasks" in dialog.target ? dialog.target.tasks : [];
  const data = loaded.data && name === "retry" ? unchanged(selected, loaded.data) : loaded.data;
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
      needs={needs}
      retries={name === "retry"}
      leaveOut={name === "retry" ? [{ applies: keepsWaiting, why: "a retry does not end a sleep or a wait" }] : []}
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
