// Compares the kinds of new tasks with those of earlier ones, as the servers do. A task's former kinds count as its own.
import type { ApiNewTask } from "./records.js";

/** Reports whether an existing task has the kind of a new one, or one of its former kinds. */
export function hasKindOf(existing: { kind: string }, added: ApiNewTask): boolean {
  return existing.kind === added.kind || (added.former_kinds?.includes(existing.kind) ?? false);
}

/** Returns the tasks that a request enqueues, now or as callbacks. */
export function tasksIn({ tasks, start, on_success, on_death, on_complete }: Record<string, unknown>): ApiNewTask[] {
  return [tasks, start, on_success, on_death, on_complete].flat().filter(Boolean) as ApiNewTask[];
}

/** Reports whether a request may have the ID of an earlier one. If both enqueue tasks, these must be of the same kinds, in any order. */
export function mayRepeat(earlier: ApiNewTask[], repeated: ApiNewTask[]): boolean {
  if (earlier.length === 0 || repeated.length === 0) return true;

  const current = new Map(repeated.flatMap(({ kind, former_kinds = [] }) => former_kinds.map((old) => [old, kind])));
  const listOf = (tasks: ApiNewTask[]): string => {
    const kinds = tasks.map(({ kind }) => current.get(kind) ?? kind);
    return JSON.stringify(kinds.sort());
  };
  return listOf(earlier) === listOf(repeated);
}
