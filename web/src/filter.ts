// Which tasks a page is about. All of it is in the page's address, so that it can be shared.

import { quote } from "./format";
import { href, type Route } from "./route";
import type { Selection, TaskState } from "./schema";

export interface Filter {
  state: TaskState | ""; // empty: all that haven't finished
  queue: string;
  kind: string;
  worker: string;
  where: string[]; // expressions, all of which must hold
}

export const states: TaskState[] = ["scheduled", "blocked", "pending", "running", "dead_letter", "completed", "cancelled"];
export const finished = (state: string) => state === "completed" || state === "cancelled";

export function readFilter({ query }: Route): Filter {
  const state = query.get("state") as TaskState | null;
  return {
    state: state && states.includes(state) ? state : "",
    queue: query.get("queue") ?? "",
    kind: query.get("kind") ?? "",
    worker: query.get("worker") ?? "",
    where: query.getAll("where").filter(Boolean),
  };
}

export const showTasks = (f: Partial<Filter>) =>
  href("tasks", { state: f.state, queue: f.queue, kind: f.kind, worker: f.worker, where: f.where });

/** Whether it is more than a queue and a state, which are counted already. */
export const isNarrow = (f: Filter) => Boolean(f.kind || f.worker || f.where.length);

export const expression = (where: string[]) => (where.length < 2 ? (where[0] ?? "") : where.map((w) => `(${w})`).join(" && "));

/** The query of ListTasks. */
export const listQuery = (f: Filter) => ({
  queue: f.queue,
  kind: f.kind,
  worker_id: f.worker,
  states: f.state ? [f.state] : [],
  where: expression(f.where),
});

/** The same for operations on many tasks. Without a state they cover those that the action is for. */
export function selection(f: Filter): Selection {
  const where = f.worker ? [...f.where, `worker_id == ${quote(f.worker)}`] : f.where;
  return { queue: f.queue, kind: f.kind, states: f.state ? [f.state] : [], where: expression(where) };
}
