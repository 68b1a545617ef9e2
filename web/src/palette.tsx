// Ctrl-K: go anywhere by a few letters.

import { Bookmark, CalendarClock, Hash, Layers, Plus } from "lucide";
import { may } from "./access";
import type { Place } from "./place";
import { useGet } from "./query";
import { go, href } from "./route";
import { newTask } from "./task-form";
import { taskID } from "./task-id";
import { Combobox, type Option } from "./ui/combobox";
import { show } from "./ui/dialog";
import { useViews } from "./views";

export const openPalette = (places: Place[]) => show((close) => <Palette places={places} close={close} />);

function Palette({ places, close }: { places: Place[]; close: () => void }) {
  const queues = useGet("queues", { limit: 1000 }, { every: 30_000 }).data?.queues ?? [];
  const schedules = useGet("schedules", { limit: 1000 }, { every: 30_000 }).data?.schedules ?? [];
  const views = useViews();
  const options = (text: string): Option[] => {
    const has = (name: string) => name.toLowerCase().includes(text.toLowerCase());
    const to = (address: string) => () => {
      close();
      go(address);
    };
    const id = taskID(text);
    return [
      ...(id ? [{ icon: Hash, label: "Open task", value: id, run: to(href(["tasks", id])) }] : []),
      ...places.filter((p) => has(p.name)).map((p) => ({ icon: p.icon, label: p.name, run: to(href(p.path)) })),
      ...views
        .filter((v) => has(v.name))
        .slice(0, 8)
        .map((v) => ({ icon: Bookmark, label: "View", value: v.name, run: to(v.to) })),
      ...(may("produce") && has("Enqueue a new task") ? [{ icon: Plus, label: "Enqueue a task", run: () => newTask() }] : []),
      ...(text
        ? queues
            .filter((q) => has(q.name))
            .slice(0, 8)
            .map((q) => ({ icon: Layers, label: "Queue", value: q.name, run: to(href(["queues", q.name])) }))
        : []),
      ...(text
        ? schedules
            .filter((s) => has(s.name))
            .slice(0, 5)
            .map((s) => ({ icon: CalendarClock, label: "Schedule", value: s.name, run: to(href(["schedules", s.name])) }))
        : []),
    ];
  };
  return (
    <div class="palette">
      <h2 id="dialog-title" class="hidden">
        Go to
      </h2>
      <Combobox label="Go to" placeholder="A page, a queue, a schedule, or the ID of a task" always options={options} />
    </div>
  );
}
