// Saved views are named filters of the tasks page. They are stored in this browser; their URLs can be shared.

import { Bookmark, Pencil, Trash2 } from "lucide";
import { type Filter, showTasks } from "./filter";
import { word } from "./format";
import { pageDirectory } from "./http";
import { href } from "./route";
import { Store, useStore } from "./store";
import { presets } from "./time-range";
import { Button, CopyButton } from "./ui/basics";
import { ask, Form, show } from "./ui/dialog";
import { useDraft } from "./ui/draft";
import { TextField } from "./ui/field";
import { Icon } from "./ui/icon";
import { note } from "./ui/notes";
import "./views.css";

export interface View {
  name: string;
  to: string; // the URL of the tasks page with the filter
}

const key = `rowlock.views:${pageDirectory()}`; // several clusters may be behind one host
const tasks = href("tasks");

const isView = (v: View | null) => typeof v?.name === "string" && typeof v.to === "string" && v.to.startsWith(tasks);

function read(): View[] {
  try {
    const stored: unknown = JSON.parse(localStorage.getItem(key) ?? "[]");
    return Array.isArray(stored) ? stored.filter(isView) : [];
  } catch {
    return []; // the value is invalid, or storage is disabled
  }
}

const views = new Store(read());
addEventListener("storage", (e) => {
  if (e.key === key || e.key === null) views.set(read()); // another tab has changed them
});

function store(next: View[]) {
  views.set(next.sort((a, b) => a.name.localeCompare(b.name)));
  try {
    if (next.length) localStorage.setItem(key, JSON.stringify(next));
    else localStorage.removeItem(key);
  } catch {
    note("Browser storage is unavailable: the view is lost when you close the tab.", true);
  }
}

export const useViews = () => useStore(views);

/** It is always shown, so that the first filter does not move the page. */
export function SaveView({ filter }: { filter: Filter }) {
  const here = showTasks(filter);
  const save = () => show((close) => <ViewName view={{ name: "", to: here }} suggested={describe(filter)} close={close} />);
  return (
    <Button icon={Bookmark} disabled={useViews().some((v) => v.to === here) || here === tasks} onClick={save}>
      Save view
    </Button>
  );
}

/** Links to the saved views, and the actions for the current one. */
export function Views({ filter }: { filter: Filter }) {
  const saved = useViews();
  const current = saved.find((v) => v.to === showTasks(filter));
  if (saved.length === 0) return null;
  return (
    <div class="views">
      <ul aria-label="Saved views">
        {saved.map((v) => (
          <li key={v.name}>
            <a href={v.to} aria-current={v === current ? "true" : undefined}>
              <Icon of={Bookmark} size={13} />
              <span>{v.name}</span>
            </a>
          </li>
        ))}
      </ul>
      {current && (
        <>
          <CopyButton text={location.href} what="link" />
          <Button
            small
            look="quiet"
            icon={Pencil}
            aria-label={`Rename ${current.name}`}
            title="Rename"
            onClick={() => show((close) => <ViewName view={current} close={close} />)}
          />
          <Button
            small
            look="quiet"
            icon={Trash2}
            aria-label={`Delete the view ${current.name}`}
            title="Delete the view"
            onClick={() => remove(current)}
          />
        </>
      )}
    </div>
  );
}

const remove = (view: View) =>
  ask({
    title: `Delete the view ${view.name}?`,
    text: "Its tasks are not affected.",
    action: "Delete",
    danger: true,
    run: async () => store(views.value.filter((v) => v.name !== view.name)),
    done: `Deleted ${view.name}`,
  });

const describe = (f: Filter) =>
  [f.state && word(f.state), f.text, f.kind, f.queue, f.worker, f.signal, presets[f.from], ...f.where]
    .filter(Boolean)
    .join(", ")
    .slice(0, 60);

function ViewName({ view, suggested = view.name, close }: { view: View; suggested?: string; close: () => void }) {
  const { values, bind } = useDraft({ name: suggested });
  const text = values.name.trim();
  const other = views.value.some((v) => v.name === text && v.name !== view.name);
  const run = async () => store([...views.value.filter((v) => v.name !== text && v.name !== view.name), { name: text, to: view.to }]);
  return (
    <Form title={view.name ? `Rename ${view.name}` : "Save this view"} action="Save" blocked={!text} close={close} run={run}>
      <TextField
        label="Name"
        hint={other ? "This replaces the view with the same name." : "The view is stored in this browser. Its URL works for anyone."}
        problem={text.length > 60 && "must have at most 60 characters."}
        {...bind("name")}
      />
    </Form>
  );
}
