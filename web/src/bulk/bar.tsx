import { Ban, CalendarClock, Download, FolderInput, type IconNode, Pencil, RotateCcw, Trash2, X } from "lucide";
import { type Method, may } from "../access";
import { useStateCounts } from "../counted";
import { type Filter, finished, selection } from "../filter";
import { plural } from "../format";
import { ChooseQueue, operate } from "../operate";
import type { TaskState } from "../schema";
import type { Range } from "../time-range";
import { Button } from "../ui/basics";
import type { Choice } from "./choice";
import { EditTasks } from "./edit";
import { ExportTasks } from "./export";
import { editable, showFor } from "./form";
import { MoveTasks } from "./move";
import { RescheduleTasks } from "./reschedule";
import { type ActionName, actions, ChangeTasks } from "./selected";
import "./bar.css";

interface Props {
  filter: Filter;
  range: Range;
  choice: Choice;
  choose: (choice: Choice) => void;
  changed: () => void;
}

/** The actions for the chosen tasks. */
export function BulkBar({ filter, range, choice, choose, changed }: Props) {
  const { all, checked } = choice;
  const matching = { ...selection(filter, range), exclude_ids: choice.unchecked };
  const matches = useStateCounts(matching, { live: all && !finished(filter.state), history: all }).get(filter.state);
  const amount = matches ? `${matches.complete ? "" : "At least "}${plural(matches.tasks, "task")}` : "Not counted yet";
  const applies = (states: TaskState[]) =>
    all ? !filter.state || states.includes(filter.state) : checked.some((t) => states.includes(t.state));
  const button = (name: string, icon: IconNode, needs: Method, states: TaskState[], run: () => void) =>
    applies(states) && (
      <Button needs={needs} queue={filter.queue} small icon={icon} onClick={run}>
        {name}
      </Button>
    );
  const action = (name: ActionName, icon: IconNode) => {
    const { verb, states, needs } = actions[name];
    if (!all) return button(verb, icon, needs, states, () => showFor(choice, (props) => <ChangeTasks name={name} {...props} />, changed));
    const run = () => operate({ action: name, selection: matching, listed: true, what: "the selected tasks" });
    const covered = states.filter((s) => name === "delete" || !finished(s));
    return may("StartOperation", filter.queue || "*") && button(verb, icon, "StartOperation", covered, run);
  };
  return (
    <div class="bulk" role="toolbar" aria-label="Selected tasks">
      <b>{all ? amount : plural(checked.length, "task")}</b>
      <label>
        <input type="checkbox" checked={all} onChange={(e) => choose(choice.withAll(e.currentTarget.checked))} /> All that match
      </label>
      {action("retry", RotateCcw)}
      {button("Edit", Pencil, "EditTasks", editable, () => showFor(choice, EditTasks, changed))}
      {button("Move", FolderInput, "MoveTasks", editable, () => showFor(choice, MoveTasks, changed))}
      {button("Reschedule", CalendarClock, "RescheduleTask", ["scheduled", "pending"], () => showFor(choice, RescheduleTasks, changed))}
      <Button small icon={Download} onClick={() => showFor(choice, ExportTasks)}>
        Export
      </Button>
      {action("cancel", Ban)}
      {action("delete", Trash2)}
      {all && <ChooseQueue queue={filter.queue} />}
      <Button small look="quiet" icon={X} aria-label="Clear the selection" onClick={() => choose(choice.only([]))} />
    </div>
  );
}
