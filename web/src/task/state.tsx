import { isSuspended, suspension } from "../journal/entries";
import type { Task } from "../schema";
import { State } from "../ui/basics";

/** A task's state. A suspended task shows what it waits for instead. */
export const TaskState = ({ task }: { task: Pick<Task, "state" | "reason" | "step_retry_at"> }) => (
  <State of={task.state} label={isSuspended(task) ? suspension(task) : undefined} />
);
