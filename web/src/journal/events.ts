// A journal's entries as events of the task's timeline.

import { count, duration, plural } from "../format";
import type { JournalEntry, TaskError } from "../schema";
import { unix } from "../time";
import { arrivedEarly, elapsed, isBackoff, signalOf, winnerOf } from "./entries";

export interface JournalEvent {
  at?: string;
  tone?: string;
  title: string;
  remark?: string;
  summary?: string;
  text?: string;
}

/** The timeline shows only the latest events. The list of steps has all entries. */
const maxEvents = 30;

export function journalEvents(entries: JournalEntry[]): JournalEvent[] {
  const groups: [JournalEntry, ...JournalEntry[]][] = [];
  for (const e of entries) {
    if (isBackoff(e)) continue; // the step's error is the event
    const group = groups.at(-1);
    if (e.kind === "child" && group?.[0].kind === "child") group.push(e);
    else groups.push([e]);
  }
  const events = groups
    .flatMap((group) => (group.length > 1 ? childrenEvents(group) : entryEvents(group[0])))
    .map((event) => ({ event, time: unix(event.at) }))
    .sort((a, b) => a.time - b.time)
    .map(({ event }) => event);
  if (events.length <= maxEvents) return events;
  const omitted = events.length - maxEvents + 1;
  return [{ at: events[omitted - 1]?.at, title: `${count(omitted)} earlier step events`, remark: "see Steps" }, ...events.slice(omitted)];
}

/** Returns the failed attempts after which steps were retried. Consecutive attempts of a step with the same error are one event. */
export function stepErrorEvents(errors: TaskError[] = []): JournalEvent[] {
  const repeats = (e: TaskError, next?: TaskError) => next !== undefined && next.step === e.step && next.message === e.message;
  return errors
    .filter((e, i) => !repeats(e, errors[i + 1]))
    .map((e) => ({
      at: e.at,
      tone: "failed",
      title: `Step “${e.step}” failed${e.worker_id && ` on ${e.worker_id}`}`,
      remark: plural(e.step_attempt ?? 0, "failed attempt"),
      summary: e.summary ?? e.message,
      text: e.message,
    }));
}

const endings: Record<string, string> = { done: "completed", failed: "failed", timed_out: "timed out", cancelled: "was cancelled" };

function entryEvents(e: JournalEntry): JournalEvent[] {
  const name = `“${signalOf(e)}”`;
  const seconds = elapsed(e, 0);
  const start = (title: string) => ({ at: e.started_at, tone: "scheduled", title });
  const end = (title: string): JournalEvent[] =>
    e.state === "pending"
      ? []
      : [{ at: e.finished_at, tone: e.state, title, remark: seconds === undefined ? undefined : `after ${duration(seconds)}` }];
  const ending = e.interrupted ? "was interrupted" : endings[e.state];
  switch (e.kind) {
    case "checkpoint":
      return [{ at: e.finished_at ?? e.started_at, tone: "done", title: `Checkpoint ${name} saved`, remark: plural(e.revision, "time") }];
    case "sleep":
      return [start(`Sleep ${name} started`), ...end(`Sleep ${name} ${e.state === "done" ? "ended" : ending}`)];
    case "signal":
      return [
        ...(arrivedEarly(e) ? [] : [start(`Wait for signal ${name} started`)]),
        ...end(e.state === "done" ? `Signal ${name} received` : `Wait for signal ${name} ${ending}`),
      ];
    case "race":
      return end(winnerOf(e) ? `Race ${name} was won by “${winnerOf(e)}”` : `Race ${name} ${ending}`);
    case "message":
      return [start(`Message for ${name} arrived`)];
    case "child":
      return [start(`Spawned child ${name}`), ...end(`Child ${name} ${ending}`)];
    default:
      if (e.attempt) return []; // see stepErrorEvents
      return end(`Step ${name} ${ending}`);
  }
}

/** Consecutive children are summarized. */
function childrenEvents(children: JournalEntry[]): JournalEvent[] {
  const spawned = { at: children[0]?.started_at, tone: "scheduled", title: `Spawned ${count(children.length)} children` };
  const ended = children.filter((e) => e.state !== "pending");
  if (ended.length === 0) return [spawned];
  const last = ended.reduce((a, b) => (unix(b.finished_at) > unix(a.finished_at) ? b : a));
  const unsuccessful = ["failed", "cancelled"].flatMap((state) => {
    const n = ended.filter((e) => e.state === state).length;
    return n ? [`${count(n)} ${state}`] : [];
  });
  const title = `${count(ended.length)} of ${count(children.length)} children finished`;
  return [spawned, { at: last.finished_at, tone: unsuccessful.length ? "failed" : "done", title, remark: unsuccessful.join(", ") }];
}
