// The tasks of a change that the browser makes itself, because the server has no bulk operation for it.

import { get } from "../api";
import { and, type SearchParams } from "../filter";
import { count } from "../format";
import { toFailure } from "../http";
import type { Task, TaskState } from "../schema";
import { isAsShown } from "../task/shown";
import { searchAll } from "../task-search";
import type { Step } from "./run";

/** The tasks that match a search. If `tasks` is set, only those of them, and only while they are as they were shown. */
export interface Target {
  search?: SearchParams;
  tasks?: Task[];
  changed?: () => void;
}

/** The states in which a task can be edited or moved. */
export const editable: TaskState[] = ["scheduled", "blocked", "pending", "dead_letter"];

const maxTasks = 50_000;
const maxPayloadBytes = 128 << 20;

/** How many requests for single tasks are in flight at a time. */
export const parallel = 4;

/** As many IDs as fit in a filter. Each takes 16 bytes. */
export const maxIDs = 240;

/** Up to this many tasks are read one by one. A search takes fewer requests, but scans the queue. */
export const fewTasks = 48;

export interface Reading {
  /** The states that the change applies to. */
  states: TaskState[];
  payloads?: boolean;
  /** Whether a task is still as it was shown. */
  same?: typeof isAsShown;
}

/** Whether only the server can tell if a task matches. */
export const hasConditions = ({ where, text, since, until }: SearchParams = {}) => Boolean(where || text || since || until);

async function* readByID(tasks: Task[], { queue, kind, states, omit_payload }: SearchParams, signal: AbortSignal) {
  const matches = (t: Task) => states?.includes(t.state) && (!queue || t.queue === queue) && (!kind || t.kind === kind);
  const read = ({ id }: Task) =>
    get("tasks/{id}", { id, omit_payload }, signal).then(
      ({ task }) => (matches(task) ? [task] : []),
      (e) => (toFailure(e).status === 404 ? [] : Promise.reject(e)),
    );
  for (let i = 0; i < tasks.length; i += parallel) yield (await Promise.all(tasks.slice(i, i + parallel).map(read))).flat();
}

/** Yields the tasks that still match. If the filter has no room for their IDs, it also yields other matches. */
async function* searchByID(tasks: Task[], search: SearchParams, signal: AbortSignal) {
  const room = maxIDs - Math.ceil(new Blob([JSON.stringify([search.where, search.text])]).size / 16);
  if (room < fewTasks) return yield* searchAll(search, signal);
  const queue = search.queue || (tasks.every((t) => t.queue === tasks[0]?.queue) ? tasks[0]?.queue : "");
  for (let i = 0; i < tasks.length; i += room) {
    const ids = idsOf(tasks.slice(i, i + room));
    yield* searchAll({ ...search, queue, where: and([`id in ${JSON.stringify(ids)}`, search.where ?? ""]) }, signal, ids.length);
  }
}

/** Reads the current version of a target's tasks, and reports the number that it has read so far. */
export async function loadTarget({ search = {}, tasks }: Target, reading: Reading, signal: AbortSignal, progressed?: (n: number) => void) {
  const states = reading.states.filter((s) => !search.states?.length || search.states.includes(s));
  if (states.length === 0) return [];
  const params = { ...search, states, omit_payload: !reading.payloads };
  const read = tasks && tasks.length <= fewTasks && !hasConditions(search) ? readByID : searchByID;
  const found = new Map<string, Task>();
  let bytes = 0;
  for await (const page of tasks ? read(tasks, params, signal) : searchAll(params, signal)) {
    for (const t of page) {
      found.set(t.id, t);
      bytes += t.payload.length + t.result.length;
    }
    if (found.size > maxTasks || bytes > maxPayloadBytes)
      throw new Error(`The browser handles up to ${count(maxTasks)} tasks or 96 MiB at once. Narrow the filter, or use the CLI.`);
    progressed?.(found.size);
  }
  return tasks ? unchanged(tasks, [...found.values()], reading.same) : [...found.values()];
}

/** Returns the current versions of the tasks that are still as they were shown. */
export function unchanged(shown: Task[], current: Task[], same = isAsShown): Task[] {
  const before = new Map(shown.map((t) => [t.id, t]));
  return current.filter((now) => {
    const then = before.get(now.id);
    return then !== undefined && same(then, now);
  });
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

/** Returns the steps that send the tasks in chunks. */
export const inChunks = (all: Task[], send: Step["send"], size?: (task: Task) => number): Step[] =>
  chunks(all, size).map((tasks) => ({ tasks, send }));
