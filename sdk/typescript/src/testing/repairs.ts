// What retries and an operator's repairs do to a journal of the test client.
import { isBackoff, RETRY_SUFFIX } from "../steps/store.js";
import { type Item, isUnreceived, type TaskJournal } from "./task-journal.js";

/** Reopens the provisional failures of steps. One that no entry follows is removed, unless it may compensate another. */
export function reopenSteps(journal: TaskJournal, by: "retry" | "operator"): void {
  const undecided = journal.items.filter((e) => e.kind === "step" && e.provisional);
  const open = undecided.filter((e) => by === "operator" || e.reopen === "by_retry");
  const latest = journal.items.reduce((max, e) => (e.position ? Math.max(max, e.position, e.number) : max), 0);
  for (const e of open) e.reopened = true;
  if (undecided.length === 1) journal.remove(open.filter((e) => e.number === latest));
}

/** Makes the provisional failures of steps stand, because an attempt has ended without an outcome. */
export function confirmSteps(journal: TaskJournal): void {
  for (const e of journal.items) if (e.kind === "step" && !e.reopened) e.provisional = false;
}

/** Makes a failed child pending again. */
export function undoFailure(child: Item): void {
  Object.assign(child, { state: "pending", provisional: false, error: "", finished_at: null });
}

/** Reports whether a journal has a signal or message that the handler had not received before it reached a name. */
export function hasLaterSignal(journal: TaskJournal, name: string): boolean {
  const position = (e: Item): number => e.position || Number.POSITIVE_INFINITY;
  const isNamed = (e: Item): boolean => e.name === name && e.kind !== "message";
  const from = Math.min(...journal.items.filter(isNamed).map(position));
  const hasArrived = (e: Item): boolean => e.kind === "message" || (e.kind === "signal" && e.state === "done");
  return journal.items.some((e) => hasArrived(e) && !isNamed(e) && position(e) > from);
}

/** Returns the entries that remain when a named one is repeated. Unless `only` is set, later ones and their races' losers go too. */
export function rewound(journal: TaskJournal, name: string, only: boolean): Item[] {
  const isNamed = (e: Item): boolean =>
    (e.name === name && e.kind !== "message") || (isBackoff(e) && e.name === name + RETRY_SUFFIX);
  const named = journal.items.filter(isNamed);
  const from = only ? Number.POSITIVE_INFINITY : Math.min(...named.map((e) => e.position || Number.POSITIVE_INFINITY));
  const kept: Item[] = [];
  for (const e of journal.items) {
    const reached = e.kind === "checkpoint" ? e.number : (e.lostTo ?? e.position ?? 0);
    if (isNamed(e) || named.some((race) => race.number === e.lostTo)) journal.cancel(e);
    else if (reached < from) kept.push(e);
    else if (e.kind === "signal" && e.state === "done") kept.push(unreached(e));
    else journal.cancel(e);
  }
  return kept;
}

/** Returns the entries with which a cancelled task is retried. One that still compensates keeps its interruption. */
export function withoutCancellation(journal: TaskJournal, isCompensating = false): Item[] {
  const interruption = isCompensating ? journal.items.findLastIndex((e) => e.interrupted) : -1;
  const isUndone = (e: Item): boolean => e.state === "pending" || (e.state === "cancelled" && !e.lostTo);
  return journal.items.filter((e, i) => i <= interruption || isUnreceived(e) || !isUndone(e));
}

/** Turns a received signal into one that the handler has yet to reach. */
function unreached({ mailbox, ...e }: Item): Item {
  return { ...e, position: 0, hasWon: false, ...(mailbox && { kind: "message", name: mailbox }) };
}
