// Loads a task's whole journal.

import { get } from "../api";
import { finished } from "../filter";
import type { Failure } from "../http";
import { usePoll } from "../query";
import type { JournalEntry, Task } from "../schema";

export interface LoadedJournal {
  entries: JournalEntry[];
  /** False while only the first page is known. */
  complete: boolean;
  error?: Failure | undefined;
}

/** Reads all pages, without values. */
export async function readJournal(task_id: string, signal?: AbortSignal): Promise<JournalEntry[]> {
  let entries: JournalEntry[] = [];
  for (;;) {
    const { journal } = await get("tasks/{task_id}/steps", { task_id, after: entries.at(-1)?.number, omit_values: true }, signal);
    entries = entries.concat(journal?.entries ?? []);
    if (!journal?.more || journal.entries.length === 0) return entries;
  }
}

/** A short journal arrives with its task. A long one is polled, because it is too large for the live stream. */
export function useJournal({ id, state, journal }: Task): LoadedJournal {
  const ended = finished(state);
  const running = (journal?.total ?? 0) > 2000 ? 10_000 : 3000;
  const every = ended ? 30_000 : running; // a child can finish after its parent
  const { data, error } = usePoll(journal?.more ? ["journal", id, ended] : null, (s) => readJournal(id, s), { every });
  if (!journal?.more) return { entries: journal?.entries ?? [], complete: true };
  return { entries: data ?? journal.entries, complete: data !== undefined, error };
}
