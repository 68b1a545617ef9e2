import { Ban, CalendarClock, Download, FolderInput, type IconNode, Pencil, RotateCcw, Trash2, X } from "lucide";
import { type Method, may } from "../access";
import { useCounted } from "../counted";
import { type Filter, finished, searchParams, selection } from "../filter";
import { num, plural } from "../format";
import { operate } from "../operate";
import type { Selection, TaskState } from "../schema";
import type { Range } from "../time-range";
import { Button } from "../ui/basics";
import { Choice } from "./choice";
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
  choice: Choice;
  choose: (choice: Choice) => void;
  changed: () => void;
}

/** Counts the tasks of a selection. The API counts live and finished tasks separately. */
function useMatches({ states: [state] = [], ...rest }: Selection, needed: boolean): string {
  const parts = [
    useCounted("cancel", needed && !finished(state ?? "") ? { ...rest, states: state && [state] } : null, 5000),
    useCounted(
      "delete",
      needed && (!state || finished(state)) ? { ...rest, states: state ? [state] : ["completed", "cancelled"] } : null,
      5000,
    ),
  ];
  if (parts.some((p) => p.loading || p.error)) return parts.some((p) => p.error) ? "Not counted" : "Counting…";
  const tasks = plural(num(parts[0]?.data?.matched) + num(parts[1]?.data?.matched), "task");
  return parts.some((p) => p.data?.complete === false) ? `At least ${tasks}` : tasks;
}

/** The actions for the chosen tasks. */
export function BulkBar({ filter, range, choice, choose, changed }: Props) {
  const { all, tasks } = choice;
  const target: Target = { search: searchParams(choice.narrow(filter), range), tasks, changed };
  const matching = selection(choice.narrow(filter), range);
  const matches = useMatches(matching, all);
  const applies = (states: TaskState[]) => tasks?.some((t) => states.includes(t.state)) ?? (!filter.state || states.includes(filter.state));
  const button = (name: string, icon: IconNode, needs: Method, states: TaskState[], run: () => void) =>
    applies(states) && (
      <Button needs={needs} queue={filter.queue} small icon={icon} onClick={run}>
        {name}
      </Button>
    );
  const action = (name: ActionName, icon: IconNode) => {
    const { verb, states, needs } = actions[name];
    if (!all) return button(verb, icon, needs, states, () => changeSelected(name, target));
    const run = () => operate({ action: name, selection: matching, what: "the selected tasks" });
    const covered = states.filter((s) => name === "delete" || !finished(s));
    return may("StartOperation", filter.queue || "*") && button(verb, icon, "StartOperation", covered, run);
  };
  return (
    <div class="bulk" role="toolbar" aria-label="Selected tasks">
      <b>{tasks ? plural(tasks.length, "task") : matches}</b>
      <label>
        <input type="checkbox" checked={all} onChange={(e) => choose(choice.withAll(e.currentTarget.checked))} /> All that match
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
      <Button small look="quiet" icon={X} aria-label="Clear the selection" onClick={() => choose(new Choice())} />
    </div>
  );
}
