// Changes that the browser makes task by task, because the server has no bulk operation for them.

import { get } from "../api";
import type { SearchParams } from "../filter";
import { count, plural } from "../format";
import { Failure } from "../http";
import type { Task, TaskResult, TaskState } from "../schema";
import { isUnmetDependency, unmetDependency } from "../task/retry-guard";
import { searchPage } from "../task-search";
import { note } from "../ui/notes";

/** The tasks that the user has selected, or all that match a search. */
export type Target = ({ tasks: Task[] } | { search: SearchParams }) & { changed?: () => void };

/** The states in which a task can be edited or moved. */
export const editable: TaskState[] = ["scheduled", "blocked", "pending", "dead_letter"];

export const maxTasks = 50_000;
const maxPayloadBytes = 128 << 20;
const parallel = 4;

/** Maps items with a few requests in flight at a time. */
export async function mapParallel<T, R>(items: T[], map: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (let i = 0; i < items.length; i += parallel) results.push(...(await Promise.all(items.slice(i, i + parallel).map(map))));
  return results;
}

interface LoadOptions {
  /** The states that the change applies to. */
  states: TaskState[];
  payloads?: boolean;
  signal?: AbortSignal;
}

/** Reads the current version of a target's tasks. */
export async function loadTarget(target: Target, { states, payloads, signal }: LoadOptions): Promise<Task[]> {
  const omit_payload = !payloads;
  if ("tasks" in target) {
    const read = ({ id }: Task) =>
      get("tasks/{id}", { id, omit_payload }, signal).then(
        ({ task }) => (states.includes(task.state) ? [task] : []),
        (e) => (e instanceof Failure && e.status === 404 ? [] : Promise.reject(e)),
      );
    return (await mapParallel(target.tasks, read)).flat();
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
    cursor = page.next_cursor;
  }
  return [...tasks.values()];
}

/** Returns the current versions of the tasks that were shown, if they are still in the same state. */
export function unchanged(shown: Task[], current: Task[]): Task[] {
  const before = new Map(shown.map((t) => [t.id, t.state]));
  return current.filter((t) => before.get(t.id) === t.state);
}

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

/** A request for some of the tasks. */
export type Step = (requestID: string) => Promise<{ results: Pick<TaskResult, "error">[] }>;

/** Returns a function that runs a plan. A retry with the same request ID sends the same requests, so that each is applied once. */
export function planRunner() {
  let last: { requestID: string; steps: Step[] } | undefined;
  return async (requestID: string, plan: () => Promise<Step[]> | Step[]) => {
    if (last?.requestID !== requestID) last = { requestID, steps: await plan() };
    const results: Pick<TaskResult, "error">[] = [];
    for (const [i, step] of last.steps.entries()) results.push(...(await step(`${requestID}-${i}`)).results);
    return results;
  };
}

/** Reports what happened to the tasks that were shown. It throws if none of them was changed. */
export function report(done: string, shown: number, results: Pick<TaskResult, "error">[]) {
  const errors = results.flatMap((r) => (r.error?.code ? [isUnmetDependency(r.error) ? unmetDependency : r.error.message] : []));
  const changed = results.length - errors.length;
  const reason = errors[0] ?? "the state has changed since the list was loaded";
  if (changed === 0) throw new Error(`No task was changed: ${reason}.`);
  const summary = `${done} ${plural(changed, "task")}`;
  if (changed < shown) note(`${summary}. ${plural(shown - changed, "task was", "tasks were")} not changed: ${reason}.`, true);
  else note(summary);
}
