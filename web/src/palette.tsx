// Ctrl-K: search tasks, or go to anything by its name.

import { Bookmark, Boxes, CalendarClock, Hash, type IconNode, Layers, Plus, Search, Workflow } from "lucide";
import { useState } from "preact/hooks";
import { may } from "./access";
import { isExpression, showTasks, toSearchText } from "./filter";
import { useQueues, useWholeList } from "./listing";
import { trim } from "./name";
import type { Place } from "./place";
import { useGet } from "./query";
import { go, href } from "./route";
import { commandOf } from "./schedule/draft";
import { filterOrSearch, openOrSearch } from "./search-input";
import { newTask } from "./task-form";
import { taskID } from "./task-id";
import { Combobox, type Option } from "./ui/combobox";
import { show } from "./ui/dialog";
import { useViews } from "./views";

export const openPalette = (places: Place[]) => show((close) => <Palette places={places} close={close} />);

const perGroup = 5;

function Palette({ places, close }: { places: Place[]; close: () => void }) {
  const [typed, setTyped] = useState("");
  const [all, once] = [{ limit: 1000 }, { paused: true, keep: 0 }];
  const queues = useQueues().items;
  const schedules = useWholeList("schedules", (page) => page.schedules).items ?? [];
  const cronJobs = schedules.map((s) => ({ id: s.name, name: commandOf(s) ?? "" })).filter((job) => job.name);
  const workflows = useGet("workflows", all, once).data;
  const batches = useGet("batches", all, once).data;
  const views = useViews();

  const text = trim(typed);
  const position = (name: string) => name.toLowerCase().indexOf(text.toLowerCase());
  const link = (icon: IconNode, label: string, value: string | undefined, to: string | (() => void)): Option => ({
    icon,
    label,
    value,
    run() {
      close();
      if (typeof to === "string") go(to);
      else to();
    },
  });
  const group = (icon: IconNode, label: string, page: string, items: { name: string; id?: string }[] = []) =>
    items
      .filter((item) => text && (position(item.name) >= 0 || item.id === text))
      .sort((a, b) => position(a.name) - position(b.name))
      .slice(0, perGroup)
      .map((item) => link(icon, label, item.name || item.id, href([page, item.id ?? item.name])));

  const commands = [
    ...places.map((p) => link(p.icon, p.name, undefined, href(p.path))),
    ...views.map((v) => link(Bookmark, "View", v.name, v.to)),
    ...(may("Enqueue") ? [{ icon: Plus, label: "Enqueue a task", run: () => newTask() }] : []),
  ].filter((o: Option) => position(o.value ?? o.label) >= 0);
  const named: Option[] = [
    ...commands,
    ...group(Layers, "Queue", "queues", queues),
    ...group(CalendarClock, "Schedule", "schedules", schedules),
    ...group(CalendarClock, "Cron job", "schedules", cronJobs),
    ...group(Workflow, "Workflow", "workflows", workflows?.workflows),
    ...group(Boxes, "Batch", "batches", batches?.batches),
  ];
  // Enter opens a name that starts with the text, and otherwise searches.
  const leads = (o: Option) => position(o.value ?? o.label) <= 0 && !/^\d+$/.test(text);
  const id = text.startsWith("0") && taskID(text);
  const search = () => go(showTasks({ text: toSearchText(text) }));
  const filter = () => filterOrSearch(text, () => go(showTasks({ where: [text] })), search);
  const options = [
    ...named.filter(leads),
    ...(id ? [link(Hash, "Open task", id, () => openOrSearch(id, search))] : []),
    ...(text ? [link(Search, "Search tasks for", text, isExpression(text) ? filter : search)] : []),
    ...named.filter((o) => !leads(o)),
    ...(text && workflows?.next_cursor ? [link(Workflow, "Search all workflows for", text, href("workflows", { q: text }))] : []),
    ...(text && batches?.next_cursor ? [link(Boxes, "Search all batches for", text, href("batches", { q: text }))] : []),
  ];
  return (
    <div class="palette">
      <h2 id="dialog-title" class="hidden">
        Search or go to
      </h2>
      <Combobox
        label="Search or go to"
        placeholder="Search tasks, or enter the name of a page, queue or workflow"
        always
        text={typed}
        setText={setTyped}
        options={options}
      />
    </div>
  );
}
