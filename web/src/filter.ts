// The filter of a task list. All of it is in the URL, so that it can be shared.

import type { Params } from "./api";
import { quote } from "./format";
import { href, type Route } from "./route";
import type { Selection, TaskState } from "./schema";
import type { Range } from "./time-range";

export interface Filter {
  /** Empty means all states. */
  state: TaskState | "";
  queue: string;
  kind: string;
  worker: string;
  /** The signal or mailbox that the tasks wait for. */
  signal: string;
  /** Expressions that must all hold. */
  where: string[];
  /** The search text. */
  text: string;
  /** The time range; see time-range.ts. */
  from: string;
  to: string;
  /** The event that the range applies to. Empty means a task's last change. */
  on: "" | "failed" | "enqueued";
  /** A column, with a leading "-" for descending order. */
  sort: string;
}

export const states: TaskState[] = ["scheduled", "blocked", "pending", "running", "dead_letter", "completed", "cancelled"];
export const finished = (state: string) => state === "completed" || state === "cancelled";

export function readFilter({ query }: Route): Filter {
  const text = (name: string) => query.get(name) ?? "";
  const on = text("on");
  return {
    state: states.find((s) => s === text("state")) ?? "",
    queue: text("queue"),
    kind: text("kind"),
    worker: text("worker"),
    signal: text("signal"),
    where: query.getAll("where").filter(Boolean),
    text: text("q").trim(),
    from: text("from"),
    to: text("to"),
    on: on === "failed" || on === "enqueued" ? on : "",
    sort: text("sort"),
  };
}

/** Returns the URL of a page with a filter. */
export const filterURL = (page: string, { state, queue, kind, worker, signal, where, text, from, to, on, sort }: Partial<Filter>) =>
  href(page, { state, queue, kind, worker, signal, where, q: text, from, to, on: from || to ? on : "", sort });

export const showTasks = (f: Partial<Filter>) => filterURL("tasks", f);

/** Whether the server has to look at each task, rather than at its summaries by queue, kind and state. */
export const needsScan = (f: Filter) => Boolean(f.worker || f.signal || f.where.length || f.text || f.from || f.to);

export function and(expressions: string[]): string {
  const parts = expressions.filter(Boolean);
  return parts.length < 2 ? (parts[0] ?? "") : parts.map((e) => (e.includes("//") ? `(${e}\n)` : `(${e})`)).join(" && ");
}

const conditions = (f: Filter) => [
  ...f.where,
  f.worker && `worker_id == ${quote(f.worker)}`,
  f.signal && `${quote(f.signal)} in waiting_for`,
];

function bounds(f: Filter, { since, until }: Range): string[] {
  const field = `${f.on || "changed"}_at`;
  const after = (time: string) => since && `${time} >= timestamp(${quote(since)})`;
  const before = (time: string) => until && `${time} < timestamp(${quote(until)})`;
  if (f.on !== "failed" || !until) return [after(field), before(field)];
  // A task may have failed again since. The test of its last failure is much cheaper than the list, and rejects most tasks.
  return [after(field), `failure_times.exists(t, ${and([after("t"), before("t")])})`];
}

export type SearchParams = Params<"get", "tasks:search">;

export function searchParams(f: Filter, range: Range): SearchParams {
  const common = { text: f.text, queue: f.queue, kind: f.kind, states: f.state ? [f.state] : [] };
  if (!f.on) return { ...common, ...range, where: and(conditions(f)) };
  // A task's last change is never before its other events, so "since" still lets the server skip older history.
  return { ...common, since: range.since, where: and([...conditions(f), ...bounds(f, range)]) };
}

/** Returns the selection for a count or a bulk operation. Without a state, it covers the live tasks that the action applies to. */
export function selection(f: Filter, range: Range): Selection {
  const where = and([...conditions(f), f.text && `search(${quote(f.text)})`, ...bounds(f, range)]);
  return { queue: f.queue, kind: f.kind, states: f.state ? [f.state] : [], where };
}

const operator = /[=!]=\s*[^\s=]|&&|\|\||\bin (labels\b|waiting_for\b|\[)/;
const opening = /^[!(\s]*((has|search|size)\(|[a-z_][\w.]*(\s*[<>]=?\s*[\d"'dt]|\.(contains|startsWith|endsWith|matches|exists|all)\())/;

/** Whether input is meant as a CEL expression rather than as search text. */
export const isExpression = (input: string) => operator.test(input) || opening.test(input);

/** Converts input to search text: payload.order=4711 means order=4711. */
export const toSearchText = (input: string) => input.replace(/(^|\s)(?:payload|labels)\.(?:\w+\.)*([\w-]+=)/g, "$1$2");

/** Returns the value that an expression looks for in the payload. Such expressions often fail on its type, which a search ignores. */
export function payloadValue(expression: string): string | undefined {
  const [, text, number] = /\bpayload\b[^&|]*?(?:==\s*|contains\()(?:["']([^"']+)["']|(\d+))/.exec(expression) ?? [];
  return text ?? number;
}
