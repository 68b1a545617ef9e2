// The tasks of a change that the browser makes itself, because the server has no bulk operation for it.

import { get } from "../api";
import type { SearchParams } from "../filter";
import { count } from "../format";
import { Failure } from "../http";
import type { Task, TaskState } from "../schema";
import { isAsShown } from "../task/shown";
import { searchPage } from "../task-search";
import type { Step } from "./run";

/** The tasks that the user has selected, or all that match a search. */
export type Target = ({ tasks: Task[] } | { search: SearchParams }) & { changed?: () => void };

/** The states in which a task can be edited or moved. */
export const editable: TaskState[] = ["scheduled", "blocked", "pending", "dead_letter"];

const maxTasks = 50_000;
const maxPayloadBytes = 128 << 20;

/** How many requests for single tasks are in flight at a time. */
export const parallel = 4;

interface LoadOptions {
  /** The states that the change applies to. */
  states: TaskState[];
  payloads?: boolean;
  signal: AbortSignal;
  /** Receives the number of tasks that have been read. */
  progressed?: (tasks: number) => void;
}

/** Reads the current version of a target's tasks. */
export async function loadTarget(target: Target, { states, payloads, signal, progressed }: LoadOptions): Promise<Task[]> {
  const omit_payload = !payloads;
  if ("tasks" in target) {
    const read = ({ id }: Task) =>
      get("tasks/{id}", { id, omit_payload }, signal).then(
        ({ task }) => (states.includes(task.state) ? [task] : []),
        (e) => (e instanceof Failure && e.status === 404 ? [] : Promise.reject(e)),
      );
    const found: Task[] = [];
    for (let i = 0; i < target.tasks.length; i += parallel) {
      found.push(...(await Promise.all(target.tasks.slice(i, i + parallel).map(read))).flat());
      progressed?.(found.length);
    }
    return found;
  }
  const named = target.search.states ?? [];
  const wanted = states.filter((s) => named.length === 0 || named.includes(s));
  const tasks = new Map<string, Task>();
  for (let cursor = "", bytes = 0, more = wanted.length > 0; more; more = cursor !== "") {
    const page = await searchPage({ ...target.search, states: wanted, omit_payload, limit: 1000, cursor }, signal);
    for (const t of page.tasks) {
      tasks.set(t.id, t);
      bytes += t.payload.length + t.result.length;
    }
    if (tasks.size > maxTasks || bytes > maxPayloadBytes)
      throw new Error(`The browser handles up to ${count(maxTasks)} tasks or 96 MiB at once. Narrow the filter, or use the CLI.`);
    progressed?.(tasks.size);
    cursor = page.next_cursor;
  }
  return [...tasks.values()];
}

/** Returns the current versions of the tasks that are still as they were shown. */
export function unchanged(shown: Task[], current: Task[], same = isAsShown): Task[] {
  const before = new Map(shown.map((t) => [t.id, t]));
  return current.filter((now) => {
    const then = before.get(now.id);
    return then !== undefined && same(then, now);
  });
}

/** As many IDs as fit in a filter. */
export const maxIDs = 240;

/** Up to this many tasks are read one by one. A search takes fewer requests, but scans the queue. */
const fewTasks = 50;

/** Reads tasks again. It may omit those whose state or queue has changed. */
async function reread(tasks: Task[], signal: AbortSignal): Promise<Task[]> {
  const options = { states: [...new Set(tasks.map((t) => t.state))], signal };
  if (tasks.length <= fewTasks) return loadTarget({ tasks }, options);
  const queue = new Set(tasks.map((t) => t.queue)).size === 1 ? tasks[0]?.queue : undefined;
  const searches: Promise<Task[]>[] = [];
  for (let i = 0; i < tasks.length; i += maxIDs) {
    const where = `id in ${JSON.stringify(idsOf(tasks.slice(i, i + maxIDs)))}`;
    searches.push(loadTarget({ search: { queue, where } }, options));
  }
  return (await Promise.all(searches)).flat();
}

export const idsOf = (tasks: Task[]) => tasks.map((t) => t.id);

/** Sorts tasks by ID, so that no task is in an earlier request than a task that it depends on. */
export const parentsFirst = (tasks: Task[]) => [...tasks].sort((a, b) => (a.id < b.id ? -1 : 1));

/** Splits items into requests of at most 500 items and about 1 MiB. */
export function chunks<T>(items: T[], size: (item: T) => number = () => 0): T[][] {
  const all: T[][] = [];
  let bytes = 0;
  for (const item of items) {
    const last = all.at(-1);
    bytes += size(item);
    if (last && last.length < 500 && bytes <= 1 << 20) last.push(item);
    else {
      all.push([item]);
      bytes = size(item);
    }
  }
  return all;
}

type Send = (tasks: Task[], ...rest: Parameters<Step["send"]>) => ReturnType<Step["send"]>;

/** Returns a step that reads its tasks just before its request, and sends those that are still as they were shown. */
export function stepFor(shown: Task[], send: Send, same = isAsShown): Step {
  let tasks = shown;
  return {
    tasks: shown.length,
    async check(signal) {
      const kept = new Set(idsOf(unchanged(shown, await reread(shown, signal), same)));
      tasks = shown.filter((t) => kept.has(t.id));
    },
    send: async (id, signal) => (tasks.length > 0 ? send(tasks, id, signal) : { results: [] }),
  };
}

/** Returns the steps that send the tasks in chunks. */
export const inChunks = (tasks: Task[], send: Send, size?: (task: Task) => number) =>
  chunks(tasks, size).map((chunk) => stepFor(chunk, send));
