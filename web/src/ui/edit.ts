// How a form saves a resource that others can change too. It writes the settings that the user has changed, with the etag of the version
// that it shows. If the server refuses that, the form loads the current version, keeps the user's input, and asks again.

import { useMemo, useState } from "preact/hooks";
import { get } from "../api";
import { toFailure } from "../http";
import { readName } from "../name";
import { type TextKey, useDraft } from "./draft";
import { note } from "./notes";

export interface Editable<Resource, Fields, Settings> {
  /** What the resource is called, also in the response to a write, such as "queue". */
  what: string;
  /** Reads the current version. If there is none, it returns undefined or fails with status 404. */
  read(name: string): Promise<Resource | undefined>;
  /** Returns what the form's fields show. */
  fieldsOf(resource: Resource): Fields;
  /** Returns what the fields mean in the API. */
  settingsOf(fields: Fields, resource: Resource): Settings;
}

type Write<Settings, Saved> = (changes: Partial<Settings>, etag: string | undefined) => Promise<Saved>;

const same = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);
const etagOf = (resource: unknown) => (resource as { etag?: string }).etag;

/** The etag of a resource that does not exist. A cluster below feature level 15 has no etags. */
const etagOfNew = async () => ((await get("status", {})).feature_level >= 15 ? "none" : undefined);

/** Returns the keys for which any of the versions differs from the original. */
const changedKeys = <T extends object>(original: T, versions: T[]) =>
  (Object.keys(original) as (keyof T)[]).filter((key) => versions.some((version) => !same(version[key], original[key])));

const pick = <T>(object: T, keys: (keyof T)[]) => Object.fromEntries(keys.map((key) => [key, object[key]])) as Partial<T>;

export const inUse = (name: string) => new Error(`name ${JSON.stringify(name)} is already in use`);

/** Without a resource, the form creates one, whose name is its field `name`. */
export function useEdit<Resource, Fields extends { name: string }, Settings extends object>(
  resource: Resource,
  { what, read, fieldsOf, settingsOf }: Editable<Resource, Fields, Settings>,
) {
  const [stored, setStored] = useState(resource);
  const shown = useMemo(() => fieldsOf(stored), [stored]);
  const [initial] = useState(shown);
  const { values, set, setValues, bind } = useDraft(shown);
  const name = readName(values.name);
  // The attempts whose responses were lost. The server may have their values, so what they changed stays changed.
  const [lost, setLost] = useState<Fields[]>([]);
  const attempts = lost.filter((attempt) => readName(attempt.name) === name);
  const settings = (fields: Fields) => settingsOf(fields, stored);
  const before = useMemo(() => settings(shown), [shown]);
  const changed = changedKeys(before, [values, ...attempts].map(settings));
  const changesOf = (fields: Fields) => (stored ? pick(settings(fields), changed) : settings(fields));

  const find = (name: string) => read(name).catch((e) => (toFailure(e).status === 404 ? undefined : Promise.reject(e)));
  const isTaken = async () => attempts.length === 0 && (await find(name)) !== undefined;

  /** Stands in for the server's check if there is no etag, as for a task or a key's limits. */
  const isOutdated = async () => {
    if (!stored) return isTaken();
    const current = await find(name);
    return !current || ![shown, ...attempts].some((fields) => same(settings(fields), settings(fieldsOf(current))));
  };

  const askAgain = async (): Promise<never> => {
    if (!stored) throw inUse(name);
    const current = await find(name);
    if (!current) throw new Error(`This ${what} has been deleted since you opened the dialog, so nothing was saved.`);
    setStored(current);
    setValues((typed) => ({ ...fieldsOf(current), ...pick(typed, changedKeys(shown, [typed, ...attempts])) }));
    setLost([]);
    throw new Error(
      `This ${what} has changed since you opened the dialog. The form now shows it with your changes. Check them, and try again.`,
    );
  };

  /** Writes the changes, and says what the server has done. With its etag, a write needs no request ID. */
  async function save<Saved extends object>(write: Write<Settings, Saved>, say = (_: Saved) => `${stored ? "Saved" : "Created"} ${name}`) {
    const send = (etag: string | undefined) =>
      write(changesOf(values), etag).catch((e) => {
        if (toFailure(e).transient) setLost([...lost, values]);
        return toFailure(e).reason === "changed_meanwhile" ? undefined : Promise.reject(e);
      });
    if (stored && changed.length === 0) return void note("There were no changes to save");
    const etag = stored ? etagOf(stored) : await etagOfNew();
    if (!etag && (await isOutdated())) return askAgain();
    let saved = await send(etag);
    // The newer version may be the form's own. With an outdated etag, an attempt succeeds only if the server already has its values.
    for (const attempt of attempts) {
      if (saved) break;
      const own = await write(changesOf(attempt), etag).catch(() => undefined);
      saved = own && (await send(etagOf(Reflect.get(own, what))));
    }
    if (!saved) return askAgain();
    for (const other of new Set(lost.map((attempt) => readName(attempt.name)))) {
      if (other !== name && (await find(other).catch(() => false))) note(`The ${what} ${other} of your earlier attempt exists too.`, true);
    }
    note(say(saved));
    return saved;
  }

  /** Returns a field's stored value if it has changed since the form opened. */
  const changedTo = <K extends keyof Fields>(key: K) => (same(shown[key], initial[key]) ? undefined : shown[key]);
  const bindField = (key: TextKey<Fields>) => ({ ...bind(key), changedTo: changedTo(key) as string | undefined });
  const inDoubt = attempts.length > 0;
  return { name, stored, shown, values, set, bind: bindField, changedTo, changes: changesOf(values), inDoubt, isTaken, save };
}
