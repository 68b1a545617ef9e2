// What the entries of a task's journal mean, and what a retry does to them.

import { finished } from "../filter";
import { decode, plural, word } from "../format";
import type { JournalEntry, Task } from "../schema";
import { unix } from "../time";

/** Whether a task waits for a sleep, a signal or its children. */
export const isSuspended = (t: Pick<Task, "state" | "reason">) =>
  (t.state === "scheduled" || t.state === "blocked") && ["sleeping", "waiting_for_signal", "waiting_for_children"].includes(t.reason);

/** What a suspended task waits for. The backoff of a step is a retry, although the API reports a sleep. */
export const suspension = (t: Pick<Task, "reason" | "step_retry_at">) => (t.step_retry_at ? "Retrying a step" : word(t.reason));

/** Whether an entry is the wait between two attempts of a step. */
export const isBackoff = (e: JournalEntry) => Boolean(e.backoff);

export const backoffName = (step: string) => `${step} (retry)`;

export const kindOf = (e: JournalEntry) => (isBackoff(e) ? "backoff" : e.kind);

/** Whether a signal arrived before the task waited for it. */
const arrivedEarly = (e: JournalEntry) => e.kind === "signal" && e.state === "done" && e.started_at === e.finished_at;

/** Whether a task may have suspended for an entry. */
export const isWait = (e: JournalEntry) => e.kind !== "step" && e.kind !== "checkpoint" && e.kind !== "message" && !arrivedEarly(e);

/** Returns how long an entry took in seconds, or how long it has been pending at a time. It is undefined for an entry that is an instant. */
export function elapsed(e: JournalEntry, now: number): number | undefined {
  if (e.kind === "checkpoint" || e.kind === "message" || e.supplied || arrivedEarly(e)) return undefined;
  const end = e.state === "pending" ? now : unix(e.finished_at);
  return e.started_at && end ? Math.max(0, end - unix(e.started_at)) : undefined;
}

/** Returns the name of the signal that a task most likely needs, or "". */
export function expectedSignal(entries: JournalEntry[]): string {
  const pending = entries.filter((e) => e.kind === "signal" && e.state === "pending");
  const wait = pending.find((e) => e.awaited) ?? pending[0];
  return wait ? signalOf(wait) : "";
}

/** The name under which a signal reaches a wait. */
export const signalOf = (wait: JournalEntry) => wait.mailbox || wait.name;

/** Whether a task receives many messages under a name. */
export const isMailbox = (entries: JournalEntry[], name: string) =>
  name !== "" && entries.some((e) => e.mailbox === name || (e.kind === "message" && e.name === name));

/** Returns the name of the entry that won a race, or "" if the race is undecided or its value was not loaded. */
function winnerOf(race: JournalEntry): string {
  try {
    return String(JSON.parse(decode(race.value) ?? "").name ?? "");
  } catch {
    return "";
  }
}

/** Whether a failed step will run again by itself. It will not if its task has ended, or gives up before the backoff is over. */
export function willRetry(task: Pick<Task, "state" | "give_up_at">, backoff: JournalEntry | undefined): boolean {
  if (task.state === "dead_letter" || finished(task.state)) return false;
  const givesUpFirst = task.give_up_at && unix(task.give_up_at) <= unix(backoff?.deadline);
  return task.state === "running" || !givesUpFirst;
}

/** What an entry means beyond its kind and state. `retries` is the result of `willRetry`. */
export function remarks(e: JournalEntry, entries: JournalEntry[], retries = false): string[] {
  const candidates = e.candidates?.length ? entries.filter((c) => e.candidates.includes(c.number)) : [];
  return [
    e.mailbox && `from the mailbox “${e.mailbox}”`,
    candidates.length > (winnerOf(e) ? 1 : 0) && `between ${listNames(candidates)}`,
    e.kind === "race" && winnerOf(e) && `won by “${winnerOf(e)}”`,
    e.interrupted && "by the task's cancellation",
    e.supplied && "an operator supplied the result",
    failureRemark(e, retries),
  ].filter((text): text is string => Boolean(text));
}

function failureRemark(e: JournalEntry, retries: boolean): string {
  if (e.state !== "failed" && e.state !== "timed_out") return "";
  if (e.attempt) return `attempt ${e.attempt} failed${retries ? ", and it will be retried" : ""}`;
  if (e.reopened) return "reopened: it runs again unless later work depends on the failure";
  if (e.provisional) return `provisional: ${e.by_operator ? "an operator's" : "a"} retry may undo the failure`;
  return e.confirmed ? "the failure stands: a retry replays it" : "";
}

/** Predicts which steps CompleteStep accepts: those that wait for their retry, and those on whose failure no recorded work can depend. */
export function completableSteps(task: Pick<Task, "state">, entries: JournalEntry[]): Set<JournalEntry> {
  if (task.state === "running" || finished(task.state)) return new Set();
  const backoffs = new Map(entries.filter(isBackoff).map((e) => [e.name, e]));
  const furthest = entries.reduce((most, e) => Math.max(most, lastReached(e)), 0);
  const accepts = (e: JournalEntry) => {
    const backoff = backoffs.get(backoffName(e.name));
    if (backoff) return backoff.state !== "cancelled";
    // A worker confirms a failure with the run mark before it continues. Without the mark, the step must be the last entry.
    return !e.confirmed && ((e.provisional && e.run) || e.number >= furthest);
  };
  return new Set(entries.filter((e) => e.kind === "step" && e.state === "failed" && accepts(e)));
}

/** An entry's position or, for a checkpoint, the position at which it was last saved. */
const lastReached = (e: JournalEntry) => (e.kind === "checkpoint" ? e.number : e.position);

/** Predicts RetryFromStep, which starts where the handler first reached the name. */
export function planRewind(journal: JournalEntry[], name: string, only = false, discard = false) {
  const entries = journal.filter((e) => e.kind !== "message");
  const reached = entries.filter((e) => e.name === name && e.position);
  const from = Math.min(...reached.map((e) => e.position));
  const started = Math.min(...reached.map((e) => unix(e.started_at)));
  const isOtherSignal = (e: JournalEntry) => e.kind === "message" || (e.kind === "signal" && e.state === "done" && e.name !== name);
  const isLater = (e: JournalEntry) => !e.position || e.position >= from || unix(e.finished_at) > started;
  const laterSignals = reached.length > 0 ? journal.filter((e) => isOtherSignal(e) && isLater(e)) : [];
  const discarded = new Set(discard ? laterSignals.map((e) => e.number) : []);

  const named = (e: JournalEntry) => e.name === name || (isBackoff(e) && e.name === backoffName(name));
  const repeats = (e: JournalEntry) => !isOtherSignal(e) && (named(e) || (!only && (!e.position || lastReached(e) >= from)));
  const isDiscarded = (e: JournalEntry) => discarded.has(e.number) || e.candidates?.some((n) => discarded.has(n));
  const removed = withRaces(
    journal,
    journal.filter((e) => repeats(e) || isDiscarded(e)),
  );
  const retried = (e: JournalEntry) => only && e.kind === "child" && e.name === name && e.state === "failed" && Boolean(e.child_id);
  return {
    removed,
    laterSignals,
    unfinishedChildren: removed.filter((e) => e.kind === "child" && (e.state === "pending" || e.state === "failed") && !retried(e)).length,
    retriesChild: removed.some(retried),
  };
}

/** Removing a race also removes its cancelled losers, and removing a candidate also removes its undecided races. */
function withRaces(entries: JournalEntry[], removed: JournalEntry[]): JournalEntry[] {
  const candidates = new Set(removed.flatMap((e) => e.candidates ?? []));
  const all = new Set([...removed, ...entries.filter((e) => e.state === "cancelled" && candidates.has(e.number))]);
  const numbers = new Set([...all].map((e) => e.number));
  return entries.filter((e) => all.has(e) || (e.state === "pending" && e.candidates?.some((n) => numbers.has(n))));
}

/** Lists the first few names: "a", "b" and 7 others. */
export function listNames(entries: JournalEntry[], most = 5): string {
  const names = entries.slice(0, most).map((e) => `“${e.name}”`);
  return names.join(", ") + (entries.length > most ? ` and ${plural(entries.length - most, "other")}` : "");
}
