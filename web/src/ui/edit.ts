// How a form saves a resource that others can change too. It sends only the settings that the user has changed, and saves nothing if
// someone else has changed one of them, or one that it depends on, or has deleted the resource. Nor does a new resource
// replace one that someone else has created.

import { useMemo, useState } from "preact/hooks";
import { Failure } from "../http";
import { useDraft } from "./draft";
import { note } from "./notes";

export interface Editable<Resource, Fields, Settings> {
  /** What the resource is called, such as "queue". */
  what: string;
  /** Reads its current version. If there is none, it returns undefined or fails with status 404. */
  read(): Promise<Resource | undefined>;
  /** Returns what the form's fields show. */
  fieldsOf(resource: Resource): Fields;
  /** Returns what the fields mean. Fields that make sense only together are one setting. A setting has the name of its Field. */
  settingsOf(fields: Fields, resource: Resource): Settings;
  /** The settings whose meaning depends on another. */
  dependsOn?: Partial<Record<keyof NoInfer<Settings>, keyof NoInfer<Settings>>>;
}

const same = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);

/** Whether saving a value would undo someone else's change. A value that is already stored, as after a lost response, undoes none. */
export const overwrites = <T>(shown: T, edited: T, current: T) => !same(current, shown) && !same(current, edited);

export const conflict = (name: string) =>
  new Error(`${name}: this has changed since you opened the dialog, so nothing was saved. Cancel and open it again.`);

export const inUse = (name: string, field = "name") => new Error(`${field} ${JSON.stringify(name)} is already in use`);

export function useEdit<Resource, Fields extends object, Settings extends object>(
  resource: Resource,
  { what, read, fieldsOf, settingsOf, dependsOn }: Editable<Resource, Fields, Settings>,
) {
  const [shown] = useState(resource);
  const initial = useMemo(() => fieldsOf(shown), []);
  const before = useMemo(() => settingsOf(initial, shown), []);
  const draft = useDraft(initial);
  const after = settingsOf(draft.values, shown);
  const changed = (Object.keys(after) as (keyof Settings & string)[]).filter((name) => !same(before[name], after[name]));
  const changes = Object.fromEntries(changed.map((name) => [name, after[name]])) as Partial<Settings>;

  const find = () => read().catch((e) => (e instanceof Failure && e.status === 404 ? undefined : Promise.reject(e)));

  /** The resources that this form has tried to create. They are its own, although the responses were lost. */
  const [attempts] = useState<{ name: string; settings: string; find: typeof find }[]>([]);
  const summary = (r: Resource) => JSON.stringify(settingsOf(fieldsOf(r), r));
  /** Whether someone else has the name of a new resource. */
  const isTaken = async (name: string) => {
    const current = await find();
    return current !== undefined && !attempts.some((a) => a.name === name && a.settings === summary(current));
  };
  /** Call it before creating a resource, with what the server will store. It throws if the name is taken. */
  const claim = async (name: string, created: Resource, field?: string) => {
    if (await isTaken(name)) throw inUse(name, field);
    const settings = summary(created);
    const others = attempts.filter((a) => a.name !== name || a.settings !== settings);
    for (const earlier of others) {
      const stored = await earlier.find();
      if (!stored || summary(stored) !== earlier.settings) continue;
      const rest = earlier.name === name ? "This attempt changes it." : "Delete it if you do not need it.";
      note(`Your earlier attempt created the ${what} ${earlier.name}, although its response was lost. ${rest}`, true);
    }
    if (others.length === attempts.length) attempts.push({ name, settings, find });
  };

  /** Returns the current version, and its settings with the changes. It throws on a conflict. */
  const merge = async () => {
    const current = await find();
    if (!current) throw new Error(`This ${what} has been deleted since you opened the dialog, so nothing was saved.`);
    const now = settingsOf(fieldsOf(current), current);
    for (const name of changed.flatMap((name) => [name, dependsOn?.[name] ?? name])) {
      if (overwrites(before[name], after[name], now[name])) throw conflict(String(name));
    }
    return { current, settings: { ...now, ...changes } };
  };
  return { ...draft, initial, changes, edited: changed.length > 0, merge, isTaken, claim };
}
