import { errorOf, RowlockError } from "../errors.js";
import { SUFFIX } from "../steps/retries.js";
import type { Entry, Page, StepKind, StepState, Suspension } from "../steps/store.js";
import type { ApiNewTask, Stored } from "./memory.js";

/** A JournalWrite message. */
export interface ApiWrite {
  task_id: string;
  token: string;
  kind?: StepKind;
  name: string;
  value?: string;
  error?: string;
  seconds?: number;
  revision?: number;
  child?: ApiNewTask;
  forget?: number[];
  cancel?: number[];
}

/** The in-memory cluster, as its journals see it. */
export interface JournalHost {
  now(): number;
  task(id: string): Stored;
  find(id: string): Stored | undefined;
  /** Enqueues a child, or returns undefined if its unique key is taken. */
  spawn(child: ApiNewTask): Stored | undefined;
  cancel(task: Stored, reason: string): void;
  retry(task: Stored): void;
}

interface Journal {
  /** By kind and name, in the order of their numbers. */
  entries: Map<string, Entry>;
  last: number;
  /** The number at which the handler last reached a new entry or saved a checkpoint. */
  furthest: number;
  /** The number of the step that cancelled each loser of a race, by the loser's number. */
  losers: Map<number, number>;
  /** The entries that had ended when the current attempt started, and when the last attempt that wrote anything started. */
  seen?: Set<Entry>;
  handled?: Set<Entry> | undefined;
  suspension?: { entries: Entry[]; first: boolean } | undefined;
}

const MAX_ENTRIES = 20_000;

const isFinished = (t: Stored): boolean => t.state === "completed" || t.state === "cancelled";

/** The journals of the test client's tasks. */
export class Journals {
  readonly #journals = new Map<string, Journal>();

  constructor(private readonly host: JournalHost) {}

  clear(): void {
    this.#journals.clear();
  }

  page(id: string): Page {
    const journal = this.#journals.get(id);
    const awaited = new Set(journal?.suspension?.entries);
    const finished = journal && isFinished(this.host.task(id));
    const entries = [...(journal?.entries.values() ?? [])].map((e) => ({
      ...e,
      state: finished && e.state === "pending" && e.kind !== "child" ? "cancelled" : e.state,
      value_bytes: Buffer.byteLength(e.value ?? "", "base64"),
      awaited: awaited.has(e) && e.state === "pending",
    }));
    return { entries };
  }

  /** Returns the journal for a new attempt. */
  lease(id: string): Page {
    const journal = this.#journals.get(id);
    if (journal) journal.seen = new Set([...journal.entries.values()].filter((e) => e.state !== "pending"));
    return this.page(id);
  }

  isSuspended(id: string): boolean {
    return this.#journals.get(id)?.suspension !== undefined;
  }

  /** Applies a write and returns its result. */
  write(w: ApiWrite): object {
    try {
      const t = this.host.task(w.task_id);
      if (t.state !== "running") throw errorOf({ code: 9, message: "the lease is lost", reason: "stale_token" });
      const journal = this.#journal(t.id);
      journal.handled = journal.seen;
      const forget = new Set(w.forget);
      const cancel = new Set(w.cancel);
      const old = journal.entries.get(`checkpoint:${w.name}`);
      const changed = !old || ((w.revision ?? 0) > Number(old.revision) && old.value !== (w.value ?? ""));
      if (w.kind === "checkpoint" && forget.size > 0 && changed) {
        Object.assign(t, { attempt: 1, retry_count: 0 }); // a loop has finished an iteration
      }
      const position = journal.entries.get(`${w.kind}:${w.name}`)?.position;
      for (const [key, e] of forget.size + cancel.size > 0 ? journal.entries : []) {
        if (forget.has(e.number)) journal.entries.delete(key);
        else if (cancel.has(e.number) && e.state === "pending") {
          journal.losers.set(e.number, journal.last + 1);
          this.#cancel(e);
        }
      }
      if (!w.kind) return {};
      const { last } = journal;
      const entry = this.#create(t, w.kind, w);
      if (!position && journal.last === last) journal.last++; // the signal arrived early
      if (!position || (w.kind === "checkpoint" && journal.last > last)) journal.furthest = journal.last;
      entry.position = position || journal.last;
      return { entry };
    } catch (e) {
      if (!RowlockError.is(e)) throw e;
      return { error: { code: e.code === "invalid" ? 3 : 9, message: e.message, reason: e.reason } };
    }
  }

  /** Delivers a signal, and reports whether it is a duplicate. */
  signal(t: Stored, name: string, value = ""): boolean {
    this.expire();
    const journal = this.#journal(t.id);
    const entry = journal.entries.get(`signal:${name}`);
    if (entry?.state === "done") return true;
    if (t.state === "completed" || t.state === "cancelled" || (entry && entry.state !== "pending")) {
      const message = `task ${t.id} no longer waits for signal ${JSON.stringify(name)}`;
      throw errorOf({ code: 9, message, reason: "signal_too_late" });
    }
    this.#finish(entry ?? this.#add(journal, "signal", name), "done", { value });
    this.#wake(t);
    return false;
  }

  suspend(t: Stored, { entries: numbers, first }: Suspension): void {
    const journal = this.#journal(t.id);
    const wanted = new Set(numbers);
    const entries = [...journal.entries.values()].filter((e) => wanted.has(e.number));
    const has = (kind: StepKind): boolean => entries.some((e) => e.kind === kind);
    journal.suspension = { entries, first };
    t.reason = has("signal") ? "waiting_for_signal" : has("child") ? "waiting_for_children" : "sleeping";
    t.state = t.reason === "sleeping" ? "scheduled" : "blocked";
    this.#wake(t);
  }

  /** Ends the sleeps and waits whose deadlines have passed. */
  expire(): void {
    for (const [id, { entries }] of this.#journals) {
      for (const e of entries.values()) {
        if (e.state !== "pending" || !e.deadline || Date.parse(e.deadline) > this.host.now()) continue;
        this.#finish(e, e.kind === "sleep" ? "done" : "timed_out", { finished_at: e.deadline });
        this.#wake(this.host.task(id));
      }
    }
  }

  /** Returns the earliest deadline that one of some suspended tasks waits for, or Infinity. */
  nextDeadline(among: (t: Stored) => boolean): number {
    let next = Number.POSITIVE_INFINITY;
    for (const [id, { suspension }] of this.#journals) {
      if (!suspension || !among(this.host.task(id))) continue;
      for (const { state, deadline } of suspension.entries) {
        if (state === "pending" && deadline) next = Math.min(next, Date.parse(deadline));
      }
    }
    return next;
  }

  /** Reports a task's end to its parent, and cancels the children of a cancelled task. */
  ended(t: Stored): void {
    const own = this.#journals.get(t.id);
    if (own) own.suspension = undefined;
    if (t.state === "cancelled") for (const e of own?.entries.values() ?? []) this.#cancel(e);
    const entry = [...(this.#journals.get(t.spawned_by ?? "")?.entries.values() ?? [])].find(
      (e) => e.child_id === t.id,
    );
    if (entry?.state !== "pending") return;
    const error = (t.errors.at(-1) as { message?: string } | undefined)?.message ?? t.reason;
    if (t.state === "completed") this.#finish(entry, "done", { value: t.result });
    else this.#finish(entry, t.state === "cancelled" ? "cancelled" : "failed", { error });
    this.#wake(this.host.task(t.spawned_by ?? ""));
  }

  /** Prepares the retry of a task. A dead letter gets another chance at the timeouts and failures that it did not handle. */
  retry(t: Stored): void {
    const journal = this.#journals.get(t.id);
    if (!journal) return;
    if (journal.suspension) throw errorOf({ code: 9, message: `task ${t.id} is suspended`, reason: "wrong_state" });
    if (t.state !== "dead_letter") return;
    for (const [key, e] of journal.entries) {
      const final = e.kind === "step" && e.state === "failed" && !journal.entries.has(`sleep:${e.name}${SUFFIX}`);
      if (final && e.number >= journal.furthest) journal.entries.delete(key);
      if (journal.handled?.has(e)) continue;
      if (e.state === "timed_out") journal.entries.delete(key);
      else if (e.state === "failed" && e.child_id) {
        Object.assign(e, { state: "pending", error: "", finished_at: null });
        const child = this.host.task(e.child_id);
        if (child.state === "dead_letter") this.host.retry(child);
      }
    }
  }

  /**
   * Removes an entry, all later ones except received signals, and the losers of the removed races. `retry` retries the task, and returns
   * the ID that will run.
   */
  rewind(t: Stored, name: string, retry: () => string): string {
    const { entries, last, furthest, losers } = this.#journal(t.id);
    const named = [...entries.values()].filter((e) => e.name === name);
    const from = Math.min(...named.map((e) => e.position || Number.POSITIVE_INFINITY));
    if (t.state === "running") throw errorOf({ code: 9, message: `task ${t.id} is running`, reason: "wrong_state" });
    if (named.length === 0) throw errorOf({ code: 5, message: `task ${t.id} has no step ${JSON.stringify(name)}` });
    const kept: Journal["entries"] = new Map();
    for (const [key, e] of entries) {
      const reached = e.kind === "checkpoint" ? e.number : (losers.get(e.number) ?? e.position ?? 0);
      if (e.name === name || key === `sleep:${name}${SUFFIX}`) this.#cancel(e);
      else if (reached < from) kept.set(key, { ...e });
      else if (e.kind === "signal" && e.state === "done") kept.set(key, { ...e, position: 0 });
      else this.#cancel(e);
    }
    this.#journals.set(t.id, { entries, last, furthest, losers, handled: new Set(entries.values()) });
    const id = retry();
    this.#journals.set(id, { entries: kept, last, furthest, losers: new Map(losers), handled: new Set(kept.values()) });
    return id;
  }

  delete(id: string): void {
    this.#journals.delete(id);
  }

  #journal(id: string): Journal {
    const journal = this.#journals.get(id) ?? { entries: new Map(), last: 0, furthest: 0, losers: new Map() };
    this.#journals.set(id, journal);
    return journal;
  }

  #create(t: Stored, kind: StepKind, { name, value = "", error, seconds = 0, revision = 0, child }: ApiWrite): Entry {
    const journal = this.#journal(t.id);
    const existing = journal.entries.get(`${kind}:${name}`);
    if (existing && (kind !== "checkpoint" || Number(existing.revision) >= revision)) return existing;
    if (!existing && journal.entries.size >= MAX_ENTRIES) {
      throw errorOf({ code: 9, message: `the journal has ${MAX_ENTRIES} entries`, reason: "journal_full" });
    }
    const spawned = child && this.host.spawn(child);
    const entry = this.#add(journal, kind, name);
    if (kind === "step") this.#finish(entry, error ? "failed" : "done", error ? { error } : { value });
    else if (kind === "checkpoint") this.#finish(entry, "done", { value, revision: String(revision) });
    else if (spawned) [entry.child_id, spawned.spawned_by] = [spawned.id, t.id];
    else if (child) this.#finish(entry, "failed", { error: `the unique key ${child.unique_key} is taken` });
    else if (kind === "sleep" || seconds > 0) entry.deadline = new Date(this.host.now() + seconds * 1000).toISOString();
    return entry;
  }

  #add(journal: Journal, kind: StepKind, name: string): Entry {
    const started_at = new Date(this.host.now()).toISOString();
    const entry: Entry = { number: ++journal.last, kind, name, state: "pending", started_at };
    journal.entries.delete(`${kind}:${name}`);
    journal.entries.set(`${kind}:${name}`, entry);
    return entry;
  }

  #finish(entry: Entry, state: StepState, fields: Partial<Entry> = {}): void {
    Object.assign(entry, { state, finished_at: new Date(this.host.now()).toISOString(), ...fields });
  }

  #cancel(entry: Entry): void {
    if (entry.state === "pending") this.#finish(entry, "cancelled");
    else if (entry.state !== "failed") return;
    const child = entry.child_id ? this.host.find(entry.child_id) : undefined;
    if (child && !isFinished(child)) this.host.cancel(child, "parent_cancelled");
  }

  /** Makes a suspended task pending if its entries are ready. */
  #wake(t: Stored): void {
    const journal = this.#journal(t.id);
    const { suspension } = journal;
    if (!suspension?.entries[suspension.first ? "some" : "every"]((e) => e.state !== "pending")) return;
    journal.suspension = undefined;
    Object.assign(t, { state: "pending", reason: "", run_at: new Date(this.host.now()).toISOString() });
  }
}
