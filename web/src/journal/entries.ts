// What the entries of a task's journal mean, and what a retry does to them.

import { plural } from "../format";
import type { JournalEntry, Task } from "../schema";
import { unix } from "../time";

/** Whether a task waits for a sleep, a signal or its children. */
export const isSuspended = (t: Pick<Task, "state" | "reason">) =>
  (t.state === "scheduled" || t.state === "blocked") && ["sleeping", "waiting_for_signal", "waiting_for_children"].includes(t.reason);

/** Whether a signal arrived before the task waited for it. */
export const arrivedEarly = (e: JournalEntry) => e.kind === "signal" && e.state === "done" && e.started_at === e.finished_at;

/** Whether a task may have suspended for an entry. */
export const isWait = (e: JournalEntry) => e.kind !== "step" && e.kind !== "checkpoint" && !arrivedEarly(e);

/** Returns how long an entry took in seconds, or how long it has been pending at a time. */
export function elapsed(e: JournalEntry, now: number): number | undefined {
  if (e.kind === "checkpoint" || arrivedEarly(e) || !e.started_at) return undefined;
  return Math.max(0, e.finished_at ? unix(e.finished_at) - unix(e.started_at) : Math.floor(now - unix(e.started_at)));
}

/** Returns the name of the signal that a task most likely needs, or "". */
export function expectedSignal(entries: JournalEntry[]): string {
  const pending = entries.filter((e) => e.kind === "signal" && e.state === "pending");
  return (pending.find((e) => e.awaited) ?? pending[0])?.name ?? "";
}

/** Predicts RetryFromStep, which starts where the handler first reached the name, and keeps later signals that have arrived. */
export function planRewind(entries: JournalEntry[], name: string) {
  const from = Math.min(...entries.filter((e) => e.name === name).map((e) => e.position || Number.POSITIVE_INFINITY));
  const named = (e: JournalEntry) => e.name === name || (e.kind === "sleep" && e.name === `${name} (retry)`);
  const later = entries.filter((e) => named(e) || !e.position || (e.kind === "checkpoint" ? e.number : e.position) >= from);
  const survives = (e: JournalEntry) => e.kind === "signal" && e.state === "done" && e.name !== name;
  const removed = later.filter((e) => !survives(e));
  return {
    removed,
    keptSignals: later.filter(survives),
    unfinishedChildren: removed.filter((e) => e.kind === "child" && (e.state === "pending" || e.state === "failed")).length,
  };
}

/** Lists the first few names: "a", "b" and 7 others. */
export function listNames(entries: JournalEntry[], most = 5): string {
  const names = entries.slice(0, most).map((e) => `“${e.name}”`);
  return names.join(", ") + (entries.length > most ? ` and ${plural(entries.length - most, "other")}` : "");
}
