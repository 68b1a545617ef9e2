import { Ban, CalendarClock, Download, FolderInput, type IconNode, Pencil, RotateCcw, Trash2, X } from "lucide";
import { useState } from "preact/hooks";
import { type Method, may } from "../access";
import { type Filter, finished, searchParams, selection } from "../filter";
import { plural } from "../format";
import { operate } from "../operate";
import type { Task, TaskState } from "../schema";
import type { Range } from "../time-range";
import { Button } from "../ui/basics";
import { editTasks } from "./edit";
import { exportTasks } from "./export";
import { moveTasks } from "./move";
import { rescheduleTasks } from "./reschedule";
import { type ActionName, actions, changeSelected } from "./selected";
import { editable, type Target } from "./target";
import "./bar.css";

interface Props {
  filter: Filter;
  range: Range;
  tasks: Task[];
  clear: () => void;
  changed: () => void;
}

/** The actions for the selected tasks, or for all tasks that match the filter. */
export function BulkBar({ filter, range, tasks, clear, changed }: Props) {
  const [all, setAll] = useState(false);
  const target: Target = all ? { search: searchParams(filter, range), changed } : { tasks, changed };
  const applies = (states: TaskState[]) =>
    all ? !filter.state || states.includes(filter.state) : tasks.some((t) => states.includes(t.state));
  const button = (name: string, icon: IconNode, needs: Method, states: TaskState[], run: () => void) =>
    applies(states) && (
      <Button needs={needs} queue={filter.queue} small icon={icon} onClick={run}>
        {name}
      </Button>
    );
  const action = (name: ActionName, icon: IconNode) => {
    const { verb, states, needs } = actions[name];
    if (!all) return button(verb, icon, needs, states, () => changeSelected(name, target));
    const run = () => operate({ action: name, selection: selection(filter, range), what: "all matching tasks" });
    const covered = states.filter((s) => name === "delete" || !finished(s));
    return may("StartOperation", filter.queue || "*") && button(verb, icon, "StartOperation", covered, run);
  };
  return (
    <div class="bulk" role="toolbar" aria-label="Selected tasks">
      <b>{plural(tasks.length, "task")}</b>
      <label>
        <input type="checkbox" checked={all} onChange={(e) => setAll(e.currentTarget.checked)} /> All that match
      </label>
      {action("retry", RotateCcw)}
      {button("Edit", Pencil, "EditTasks", editable, () => editTasks(target))}
      {button("Move", FolderInput, "MoveTasks", editable, () => moveTasks(target))}
      {button("Reschedule", CalendarClock, "RescheduleTask", ["scheduled", "pending"], () => rescheduleTasks(target))}
      <Button small icon={Download} onClick={() => exportTasks(target)}>
        Export
      </Button>
      {action("cancel", Ban)}
      {action("delete", Trash2)}
      <Button small look="quiet" icon={X} aria-label="Clear the selection" onClick={clear} />
    </div>
  );
}
