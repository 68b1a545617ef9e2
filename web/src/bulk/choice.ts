import { useMemo, useState } from "preact/hooks";
import type { Filter } from "../filter";
import type { Task } from "../schema";

/** The tasks that the user has chosen in a list. Its checkboxes, its count, its export and its changes all derive from this value. */
export class Choice {
  constructor(
    /** Whether every task that matches the list's filter is chosen, unless its row is unchecked. */
    readonly all = false,
    /** The rows that the user has checked, as they were shown, and null for those that the user has unchecked. */
    private readonly marks: ReadonlyMap<string, Task | null> = new Map(),
  ) {}

  has = ({ id }: Task): boolean => (this.marks.has(id) ? this.marks.get(id) !== null : this.all);

  mark = (rows: Task[], checked: boolean) =>
    new Choice(this.all, new Map([...this.marks, ...rows.map((t) => [t.id, checked ? t : null] as const)]));

  withAll = (all: boolean) => new Choice(all, new Map([...this.marks].filter(([, task]) => task)));

  /** The chosen tasks, unless a filter describes them. */
  get tasks(): Task[] | undefined {
    return this.all ? undefined : [...this.marks.values()].filter((task) => task !== null);
  }

  get isEmpty(): boolean {
    return this.tasks?.length === 0;
  }

  /** Returns the list's filter without the unchecked rows. */
  narrow(filter: Filter): Filter {
    const unchecked = this.all ? [...this.marks.keys()].filter((id) => !this.marks.get(id)) : [];
    return unchecked.length > 0 ? { ...filter, where: [...filter.where, `!(id in ${JSON.stringify(unchecked)})`] } : filter;
  }
}

/** Keeps a choice until the list changes. */
export function useChoice(list: string) {
  const none = useMemo(() => new Choice(), [list]);
  const [made, set] = useState({ from: none, choice: none });
  return [made.from === none ? made.choice : none, (choice: Choice) => set({ from: none, choice })] as const;
}
