// The tasks that the user has chosen. The checkboxes of a list, its count, its export and its changes all derive from one Choice.

import type { SearchParams } from "../filter";
import { count } from "../format";
import type { Task, TaskState } from "../schema";
import { isAsShown } from "../task/shown";
import { searchAll } from "../task-search";

const maxTasks = 50_000;
const maxPayloadBytes = 128 << 20;

/** As many IDs as fit in a URL or in a filter. */
export const maxIDs = 200;

export const idsOf = (tasks: Task[]) => tasks.map((t) => t.id);

/** Sorts tasks by ID, so that each comes after the tasks that it depends on. */
export const oldestFirst = (tasks: Task[]) => tasks.toSorted((a, b) => (a.id < b.id ? -1 : 1));

/** What a change needs of the chosen tasks. */
export interface Reading {
  /** The states that the change applies to. */
  states: TaskState[];
  payloads?: boolean;
  /** Whether a checked task is still as it was shown. */
  same?: typeof isAsShown;
}

/** Invariant: a task that does not match the search is not chosen, whatever its row says. */
export class Choice {
  constructor(
    readonly search: SearchParams = {},
    /** Whether every task that matches is chosen, unless its row is unchecked. */
    readonly all = false,
    /** The rows that the user has checked, as they were shown, and null for those that the user has unchecked. */
    private readonly marks: ReadonlyMap<string, Task | null> = new Map(),
  ) {}

  has = ({ id }: Task): boolean => (this.marks.has(id) ? this.marks.get(id) !== null : this.all);

  mark(rows: Task[], checked: boolean): Choice {
    const marks = new Map(this.marks);
    for (const row of rows) marks.set(row.id, checked ? row : null);
    return new Choice(this.search, this.all, marks);
  }

  only = (rows: Task[]) => new Choice(this.search).mark(rows, true);

  withAll = (all: boolean) => new Choice(this.search, all).mark(this.checked, true);

  get checked(): Task[] {
    return [...this.marks.values()].filter((task) => task !== null);
  }

  get unchecked(): string[] {
    return [...this.marks.keys()].filter((id) => !this.marks.get(id));
  }

  get isEmpty(): boolean {
    return !this.all && this.checked.length === 0;
  }

  /** Reads the current versions of the chosen tasks, and reports how many it has read so far. */
  async load({ states, payloads, same = isAsShown }: Reading, signal: AbortSignal, progressed?: (n: number) => void): Promise<Task[]> {
    const found = new Map<string, Task>();
    let bytes = 0;
    for await (const page of this.pages(states, !payloads, signal)) {
      for (const task of page.filter(this.has)) {
        found.set(task.id, task);
        bytes += task.payload.length + task.result.length;
      }
      if (found.size > maxTasks || bytes > maxPayloadBytes)
        throw new Error(`The browser handles up to ${count(maxTasks)} tasks or 96 MiB at once. Narrow the filter, or use the CLI.`);
      progressed?.(found.size);
    }
    return [...found.values()].filter((now) => this.all || same(this.marks.get(now.id) ?? now, now));
  }

  private async *pages(wanted: TaskState[], omit_payload: boolean, signal: AbortSignal) {
    const states = wanted.filter((state) => !this.search.states?.length || this.search.states.includes(state));
    if (states.length === 0) return; // to the server, that means all states
    const search = { ...this.search, states, omit_payload };
    if (this.all) return yield* searchAll(search, signal);
    const ids = idsOf(this.checked);
    for (let i = 0; i < ids.length; i += maxIDs) yield* searchAll({ ...search, ids: ids.slice(i, i + maxIDs) }, signal);
  }
}
