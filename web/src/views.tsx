// Saved views: filters of the tasks page under a name. They are this browser's own; the address of one is what others need.

import { Bookmark, Pencil, Trash2 } from "lucide";
import { useEffect, useState } from "preact/hooks";
import { type Filter, showTasks } from "./filter";
import { word } from "./format";
import { href } from "./route";
import { Button, CopyButton } from "./ui/basics";
import { ask, Form, show } from "./ui/dialog";
import { Field } from "./ui/field";
import { Icon } from "./ui/icon";
import { note } from "./ui/notes";
import "./views.css";

export interface View {
  name: string;
  to: string; // the address of the tasks page with the filter
}

const key = `rowlock.views:${location.pathname}`; // several clusters may be behind one host
const tasks = href("tasks");

const isView = (v: View | null) => typeof v?.name === "string" && typeof v.to === "string" && v.to.startsWith(tasks);

function read(): View[] {
  try {
    const stored: unknown = JSON.parse(localStorage.getItem(key) ?? "[]");
    return Array.isArray(stored) ? stored.filter(isView) : [];
  } catch {
    return []; // it isn't ours, or the browser keeps nothing
  }
}

let views = read();
const listeners = new Set<() => void>();
const changed = () => {
  for (const listener of listeners) listener();
};
addEventListener("storage", (e) => {
  if (e.key !== key && e.key !== null) return;
  views = read(); // another tab has changed them
  changed();
});

function keep(next: View[]) {
  views = next.sort((a, b) => a.name.localeCompare(b.name));
  try {
    if (views.length) localStorage.setItem(key, JSON.stringify(views));
    else localStorage.removeItem(key);
  } catch {
    note("This browser keeps nothing: the view is gone when you close the tab.", true);
  }
  changed();
}

export function useViews(): View[] {
  const [shown, set] = useState(views);
  useEffect(() => {
    const tell = () => set(views);
    listeners.add(tell);
    return () => void listeners.delete(tell);
  }, []);
  return shown;
}

/** The saved views as links, and what can be done with the one that is shown. */
export function Views({ filter }: { filter: Filter }) {
  const saved = useViews();
  const here = showTasks(filter);
  const current = saved.find((v) => v.to === here);
  if (saved.length === 0 && here === tasks) return null;
  return (
    <div class="views">
      {saved.length > 0 && (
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
      )}
      {current ? (
        <>
          <CopyButton text={location.href} what="link" />
          <Button
            small
            look="quiet"
            icon={Pencil}
            aria-label={`Rename ${current.name}`}
            title="Rename"
            onClick={() => show((close) => <Name view={current} close={close} />)}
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
      ) : (
        here !== tasks && (
          <Button
            small
            look="quiet"
            icon={Bookmark}
            onClick={() => show((close) => <Name view={{ name: "", to: here }} suggested={describe(filter)} close={close} />)}
          >
            Save view
          </Button>
        )
      )}
    </div>
  );
}

const remove = (view: View) =>
  ask({
    title: `Delete the view ${view.name}?`,
    text: "The tasks stay as they are.",
    action: "Delete",
    danger: true,
    run: async () => keep(views.filter((v) => v.name !== view.name)),
    done: `${view.name} is deleted`,
  });

const describe = (f: Filter) => [f.state && word(f.state), f.kind, f.queue, f.worker, ...f.where].filter(Boolean).join(", ").slice(0, 60);

function Name({ view, suggested = view.name, close }: { view: View; suggested?: string; close: () => void }) {
  const [name, setName] = useState(suggested);
  const text = name.trim();
  const other = views.some((v) => v.name === text && v.name !== view.name);
  const run = async () => keep([...views.filter((v) => v.name !== text && v.name !== view.name), { name: text, to: view.to }]);
  return (
    <Form title={view.name ? `Rename ${view.name}` : "Save this view"} action="Save" blocked={!text} close={close} run={run}>
      <Field
        label="Name"
        hint={other ? "It takes the place of the view of this name." : "It is kept in this browser. Its address works for everybody."}
      >
        <input required maxLength={60} autocomplete="off" autofocus value={name} onInput={(e) => setName(e.currentTarget.value)} />
      </Field>
    </Form>
  );
}
