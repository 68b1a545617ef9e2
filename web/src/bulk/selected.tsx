// Retry, cancel and delete for selected tasks. For all tasks that match a filter, see operate.tsx.

import { useState } from "preact/hooks";
import type { Method } from "../access";
import { post } from "../api";
import { plural } from "../format";
import type { Task, TaskState } from "../schema";
import { keepsWaiting, unfinishedOnly } from "../task/retry-guard";
import { idsOf, oldestFirst } from "./choice";
import { BulkForm, type DialogProps, useChosen } from "./form";
import { inChunks, type Plan } from "./run";

interface Action extends Pick<Plan, "done" | "send"> {
  verb: string;
  text: string;
  states: TaskState[];
  needs: Method;
  split?: (tasks: Task[]) => Task[][];
}

/** Deleting a task changes those that it blocks, so they come first. */
const deletable: TaskState[] = ["blocked", "scheduled", "pending", "dead_letter", "completed", "cancelled"];

export const actions = {
  retry: {
    verb: "Retry",
    done: "Retried",
    text: "The tasks run now, with a new set of attempts.",
    states: ["scheduled", "blocked", "dead_letter", "completed", "cancelled"],
    needs: "RetryTasks",
    split: (tasks) => [true, undefined, false].flatMap((only) => inChunks(oldestFirst(tasks.filter((t) => unfinishedOnly(t) === only)))),
    send(tasks, request_id, signal) {
      const guard = { unfinished_only: tasks[0] && unfinishedOnly(tasks[0]), keep_dependencies: true };
      return post("tasks:retry", { ids: idsOf(oldestFirst(tasks)), request_id, ...guard }, signal);
    },
  },
  cancel: {
    verb: "Cancel",
    done: "Cancelled",
    text: "Workers are told to stop the tasks that are running.",
    states: ["scheduled", "blocked", "pending", "running", "dead_letter"],
    needs: "CancelTasks",
    send: (tasks, request_id, signal) => post("tasks:cancel", { ids: idsOf(tasks), request_id }, signal),
  },
  delete: {
    verb: "Delete",
    done: "Deleted",
    text: "The tasks and their payloads are deleted permanently.",
    states: deletable,
    needs: "DeleteTasks",
    split: (tasks) => deletable.flatMap((state) => inChunks(tasks.filter((t) => t.state === state))),
    send: (tasks, request_id, signal) => post("tasks:delete", { ids: idsOf(tasks), only_state: tasks[0]?.state, request_id }, signal),
  },
} satisfies Record<string, Action>;

export type ActionName = keyof typeof actions;

export function ChangeTasks({ name, choice, ...dialog }: DialogProps & { name: ActionName }) {
  const { text, states, ...action }: Action = actions[name];
  const chosen = useChosen(choice, { states });
  const [again, setAgain] = useState(false);
  const retries = name === "retry";
  const inState = (state: TaskState) => (retries && chosen.data ? chosen.data.filter((t) => t.state === state).length : 0);
  const completed = inState("completed");
  const cancelled = inState("cancelled");
  const notRetried = [
    { applies: keepsWaiting, why: "a retry does not end a sleep or a wait" },
    { applies: (t: Task) => t.state === "completed" && !again },
  ];
  return (
    <BulkForm
      {...dialog}
      {...action}
      title={`${action.verb} the selected tasks`}
      danger={!retries}
      chosen={chosen}
      retries={retries}
      leaveOut={retries ? notRetried : []}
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
    </BulkForm>
  );
}
