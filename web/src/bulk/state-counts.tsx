import { states } from "../filter";
import { count } from "../format";
import type { Task } from "../schema";
import { State } from "../ui/basics";
import "./state-counts.css";

/** The number of tasks in each state that a change affects. */
export const StateCounts = ({ of }: { of: { state: string; tasks: string | number }[] }) => (
  <ul class="state-counts" aria-label="Tasks by state">
    {of.map(({ state, tasks }) => (
      <li key={state}>
        <b>{count(tasks)}</b> <State of={state} />
      </li>
    ))}
  </ul>
);

export const countByState = (tasks: Task[]) =>
  states.map((state) => ({ state, tasks: tasks.filter((t) => t.state === state).length })).filter((s) => s.tasks > 0);
