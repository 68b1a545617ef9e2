import { word } from "../format";
import { isSuspended } from "../journal/entries";
import type { Task } from "../schema";
import { State } from "../ui/basics";

/** A task's state. A suspended task shows what it waits for instead. */
export const TaskState = ({ task }: { task: Pick<Task, "state" | "reason"> }) => (
  <State of={task.state} label={isSuspended(task) ? word(task.reason) : undefined} />
);
