// Retry, cancel and delete for selected tasks. For all tasks that match a filter, see operate.tsx.

import { useState } from "preact/hooks";
import type { Method } from "../access";
import { post } from "../api";
import { plural } from "../format";
import type { Task, TaskState } from "../schema";
import { keepsWaiting, unfinishedOnly } from "../task/retry-guard";
import { show } from "../ui/dialog";
import type { Step } from "./run";
import { idsOf, inChunks, parentsFirst, type Target } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";

interface Action {
  verb: string;
  done: string;
  text: string;
  states: TaskState[];
  needs: Method;
  plan: (tasks: Task[]) => Step[];
}

const retryable: TaskState[] = ["scheduled", "blocked", "dead_letter", "completed", "cancelled"];

export const actions = {
  retry: {
    verb: "Retry",
    done: "Retried",
    text: "The tasks run now, with a new set of attempts.",
    states: retryable,
    needs: "RetryTasks",
    plan: (tasks) =>
      [true, undefined, false].flatMap((unfinished_only) =>
        inChunks(parentsFirst(tasks.filter((t) => unfinishedOnly(t) === unfinished_only)), (chunk, request_id, signal) =>
          post("tasks:retry", { ids: idsOf(chunk), request_id, unfinished_only, keep_dependencies: true }, signal),
        ),
      ),
  },
  cancel: {
    verb: "Cancel",
    done: "Cancelled",
    text: "Workers are told to stop the tasks that are running.",
    states: ["scheduled", "blocked", "pending", "running", "dead_letter"],
    needs: "CancelTasks",
    plan: (tasks) => inChunks(tasks, (chunk, request_id, signal) => post("tasks:cancel", { ids: idsOf(chunk), request_id }, signal)),
  },
  delete: {
    verb: "Delete",
    done: "Deleted",
    text: "The tasks and their payloads are deleted permanently.",
    states: ["scheduled", "blocked", "pending", "dead_letter", "completed", "cancelled"],
    needs: "DeleteTasks",
    plan: (tasks) =>
      [...new Set(tasks.map((t) => t.state))].flatMap((only_state) =>
        inChunks(
          tasks.filter((t) => t.state === only_state),
          (chunk, request_id, signal) => post("tasks:delete", { ids: idsOf(chunk), only_state, request_id }, signal),
        ),
      ),
  },
} satisfies Record<string, Action>;

export type ActionName = keyof typeof actions;

export const changeSelected = (name: ActionName, target: Target) => show((close) => <Change name={name} target={target} close={close} />);

function Change({ name, ...dialog }: DialogProps & { name: ActionName }) {
  const { verb, done, text, states, needs, plan }: Action = actions[name];
  const loaded = useTarget(dialog.target, { states });
  const { data } = loaded;
  const [again, setAgain] = useState(false);
  const inState = (state: TaskState) => (name === "retry" && data ? data.filter((t) => t.state === state).length : 0);
  const [completed, cancelled] = [inState("completed"), inState("cancelled")];
  return (
    <TargetForm
      {...dialog}
      title={`${verb} the selected tasks`}
      verb={verb}
      done={done}
      danger={name !== "retry"}
      loaded={loaded}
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
