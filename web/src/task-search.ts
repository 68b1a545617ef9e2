// The rows of a task list. The first page is live; the list is a snapshot while it is paused or has further pages.

import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "./api";
import type { SearchParams } from "./filter";
import { num } from "./format";
import { type Failure, toFailure } from "./http";
import { keepAge, useGet, useHeld, usePoll } from "./query";
import { historyEntry, href } from "./route";
import type { SearchTasksResponse, Task } from "./schema";
import { jobOf } from "./task/name";
import { secondsTaken } from "./task/took";

export const searchPage = (params: SearchParams, signal?: AbortSignal) => get("tasks:search", params, signal);

/** Yields the pages of a search. A task that changes state during the search can occur twice. */
export async function* searchAll(params: SearchParams, signal: AbortSignal): AsyncGenerator<Task[]> {
  let cursor = "";
  do {
    const page = await searchPage({ ...params, limit: 1000, cursor }, signal);
    yield page.tasks;
    cursor = page.next_cursor;
  } while (cursor);
}

/** Appends a page to a list. A task that changed state during the search can occur twice; its later version wins. */
export function append(list: SearchTasksResponse, page: SearchTasksResponse): SearchTasksResponse {
  const tasks = new Map([...list.tasks, ...page.tasks].map((t) => [t.id, t]));
  return { ...page, tasks: [...tasks.values()], visited: String(num(list.visited) + num(page.visited)) };
}

export const previewBytes = 200;
const pageSize = 100;

/** The snapshots of recent history entries, so that Back returns to the same rows. */
const remembered = new Map<string, { list: SearchTasksResponse; opened: Task | undefined }>();
const maxRemembered = 5;

/** Returns a list with the current version of one of its tasks, or without it if it has been deleted. */
function withCurrent(list: SearchTasksResponse, id: string, current: Task | undefined): SearchTasksResponse {
  return keepAge({ ...list, tasks: list.tasks.flatMap((t) => (t.id === id ? (current ?? []) : t)) }, list);
}

export interface TaskSearch {
  list: SearchTasksResponse | undefined;
  error: Failure | undefined;
  paused: boolean;
  /** When a paused list was last current. */
  asOf: string | undefined;
  /** Whether a further page is loading. */
  searching: boolean;
  pause(): void;
  resume(): void;
  /** Loads pages until the list has this many rows. */
  extend(rows: number): void;
  stop(): void;
}

/** The parameters must not change while the component is mounted. A list that needs a scan is polled instead of streamed. */
export function useTaskSearch(search: SearchParams, scan: boolean, keepStill: boolean): TaskSearch {
  const params = { ...search, limit: pageSize, payload_preview_bytes: previewBytes };
  const [key] = useState(() => historyEntry() + JSON.stringify(search));
  const [snapshot, setSnapshot] = useState(remembered.get(key)?.list);
  const [run, setRun] = useState(0);
  const [wanted, setWanted] = useState(pageSize);
  const [error, setError] = useState<Failure>();

  const paused = snapshot !== undefined || keepStill;
  const streamed = useGet("tasks:search", scan ? null : params, { every: 2000, paused });
  const polled = usePoll(scan ? ["search", params, run] : null, (signal) => searchPage(params, signal), { every: 3000, paused });
  const first = scan ? polled : streamed;
  const shown = useRef(first.data);
  shown.current = snapshot ?? ((keepStill && shown.current) || first.data);
  const list = shown.current;
  const asOf = useHeld(paused ? list : undefined);

  // The user may have changed the task from whose page they return.
  useEffect(() => {
    const id = remembered.get(key)?.opened?.id;
    if (!id) return;
    const update = (current?: Task) => setSnapshot((list) => list && withCurrent(list, id, current));
    get("tasks/{id}", { id }).then(
      ({ task }) => update(task),
      (e) => toFailure(e).status === 404 && update(),
    );
  }, []);

  const cursor = list && list.tasks.length < wanted && !error ? list.next_cursor : "";
  useEffect(() => {
    if (!list || !cursor) return;
    const request = new AbortController();
    setSnapshot(list);
    searchPage({ ...params, cursor }, request.signal).then(
      (page) => request.signal.aborted || setSnapshot((now = list) => keepAge(append(now, page), now)),
      (e) => request.signal.aborted || setError(toFailure(e)),
    );
    return () => request.abort();
  }, [cursor]);

  const remember = useRef(() => {});
  remember.current = () => {
    remembered.delete(key);
    const opened = list?.tasks.find((t) => location.hash === href(["tasks", t.id]));
    if (list && (paused || scrollY > 0)) remembered.set(key, { list: keepAge(list), opened });
    for (const old of [...remembered.keys()].slice(0, -maxRemembered)) remembered.delete(old);
  };
  useEffect(() => {
    const leave = () => remember.current();
    addEventListener("hashchange", leave);
    return () => removeEventListener("hashchange", leave);
  }, []);

  return {
    list,
    error: error ?? (snapshot ? undefined : first.error),
    paused,
    asOf,
    searching: cursor !== "",
    pause: () => setSnapshot(list),
    resume() {
      setSnapshot(undefined);
      setError(undefined);
      setWanted(pageSize);
      setRun((n) => n + 1);
    },
    extend(rows) {
      setError(undefined);
      setWanted(rows);
    },
    stop: () => setWanted(0),
  };
}

/** When a task last changed, like changed_at in filters. */
export function changedAt(t: Task): string | undefined {
  const times = [t.enqueued_at, t.started_at, t.errors.at(-1)?.at].filter((at) => at !== undefined);
  return t.finished_at ?? times.sort((a, b) => Date.parse(b) - Date.parse(a))[0];
}

const sortKeys: Record<string, (t: Task) => string | number> = {
  kind: jobOf,
  queue: (t) => t.queue,
  state: (t) => t.state,
  time: (t) => Date.parse(changedAt(t) ?? ""),
  duration: (t) => secondsTaken(t) ?? 0,
};

/** Sorts rows by a column, in descending order if its name starts with "-". */
export function sortTasks(tasks: Task[], sort: string): Task[] {
  const key = sortKeys[sort.replace(/^-/, "")];
  if (typeof key !== "function") return tasks;
  const sign = sort.startsWith("-") ? -1 : 1;
  const keyed = tasks.map((task) => ({ task, key: key(task) }));
  return keyed.sort((a, b) => sign * (a.key < b.key ? -1 : Number(a.key > b.key))).map(({ task }) => task);
}
