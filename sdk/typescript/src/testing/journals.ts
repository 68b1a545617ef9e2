import { errorOf, Grpc, RowlockError } from "../errors.js";
import { hasEnded } from "../info.js";
import {
  isBackoff,
  type Page,
  RETRY_SUFFIX,
  type StepKind,
  type Terms,
  type Write,
  type Written,
} from "../steps/store.js";
import type { Outcome, Suspension } from "../worker/outcome.js";
import type { ApiNewTask, Stored } from "./records.js";
import { confirmSteps, hasLaterSignal, reopenSteps, rewound, undoFailure, withoutCancellation } from "./repairs.js";
import { entryDeadline, type Item, isUnreceived, type Message, TaskJournal, view } from "./task-journal.js";
import { Timers } from "./timers.js";

/** A JournalWrite message. */
export interface ApiWrite extends Omit<Write, "value" | "error_detail" | "child"> {
  task_id: string;
  name: string;
  value?: string;
  error_detail?: string;
  child?: ApiNewTask;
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
  /** Tells a running attempt about its graceful cancellation. */
  notify(task: Stored): void;
}

/** A task's journal, and the state that goes with it. */
interface State {
  /** Orders the journals as they were created. */
  number: number;
  journal: TaskJournal;
  keyPrefix?: string;
  /** The key prefixes of the children that have been spawned, by their entries' idempotency keys. A replacement gets the same. */
  childPrefixes?: Map<string, string>;
  /** The failed attempts that progress has cancelled out. */
  baseline: number;
  /** Progress has restarted the count of the task's attempts. */
  hasProgressed?: boolean;
  /** A checkpoint has forgotten entries without a new value, so only a signal is progress. */
  repeats?: boolean;
  suspension?: { entries: Item[]; first: boolean; shielded: boolean; left?: Item[] } | undefined;
  /** How often the task has been suspended for the first of several children that it keeps. */
  keptWaits: number;
  /** Its last suspension was such a wait, beyond `PROMPT_RESUMES`, and it has not started since. */
  givesWay?: boolean;
  /** Whether the last lease began after the request of a graceful cancellation; undefined if the task has never had one. */
  isLeasedToCancel?: boolean;
  /** A graceful cancellation. */
  cancellation?: { reason: string; isDelivered: boolean; isCompensated?: boolean };
  /** The unreceived messages for which the task was started again. */
  held?: Message[];
}

/** Each resumption replays the handler, so resuming a parent after every child would take cubic time. */
const PROMPT_RESUMES = 10;

const isFinished = (t: Stored): boolean => t.state === "completed" || t.state === "cancelled";
const refuse = (message: string, reason: string): RowlockError =>
  errorOf({ code: Grpc.FAILED_PRECONDITION, message, reason });

/** The journals of the test client's tasks. */
export class Journals {
  readonly #states = new Map<string, State>();
  /** The tasks whose journals may have changed since `#update`. */
  readonly #changed = new Set<Stored>();
  readonly #timers = new Timers((t) => {
    const state = this.#states.get(t.id);
    if (!state || isFinished(t)) return Number.POSITIVE_INFINITY;
    return Math.min(state.journal.nextDeadline, t.state === "dead_letter" ? Number.POSITIVE_INFINITY : deadlineOf(t));
  });
  #last = 0;

  constructor(private readonly host: JournalHost) {}

  clear(): void {
    for (const all of [this.#states, this.#changed, this.#timers]) all.clear();
  }

  /** Records that a task or its journal has changed. */
  note(t: Stored): void {
    if (this.#states.has(t.id)) this.#changed.add(t);
  }

  page(id: string): Page {
    const state = this.#states.get(id);
    const awaited = new Set(state?.journal.watched(state.suspension?.entries ?? []));
    const finished = state && isFinished(this.host.task(id));
    const entries = (state?.journal.items ?? []).map((e) => ({
      ...view(e),
      state: finished && e.state === "pending" && e.kind !== "child" ? "cancelled" : e.state,
      awaited: awaited.has(e),
    }));
    return { entries };
  }

  /** Returns the fields of a new lease. */
  lease(t: Stored): Terms & { max_attempts: number } {
    const state = this.#state(t);
    const entries = state.journal.items.filter((e) => e.kind !== "message").map(view);
    state.isLeasedToCancel = state.cancellation?.isDelivered === false;
    state.givesWay = false;
    return {
      journal: { entries, iterations: Object.fromEntries(state.journal.iterations) },
      key_prefix: state.keyPrefix,
      cancel_requested: state.isLeasedToCancel,
      max_attempts: t.max_attempts + state.baseline,
      attempt_baseline: state.baseline,
      attempts_left: attemptsLeft(t),
    };
  }

  /** Reports whether a task is running or has recorded work. */
  hasWork(t: Stored): boolean {
    return t.state === "running" || this.hasSteps(t);
  }

  /** Reports whether a task has recorded anything in its journal. */
  hasSteps(t: Stored): boolean {
    return this.#states.get(t.id)?.journal.items.some((e) => e.position) ?? false;
  }

  /** Reports whether progress has restarted the count of a task's attempts. */
  hasProgressed(id: string): boolean {
    return this.#states.get(id)?.hasProgressed === true;
  }

  /** Reports whether a parent that takes its children as they finish lets all other ready tasks run first. */
  givesWay(t: Stored): boolean {
    return this.#states.get(t.id)?.givesWay === true;
  }

  isSuspended(id: string): boolean {
    return this.#states.get(id)?.suspension !== undefined;
  }

  /** Applies a write and returns its result. */
  write(w: ApiWrite): object {
    try {
      const t = this.host.task(w.task_id);
      if (t.state !== "running") throw refuse("the lease is lost", "stale_token");
      const result = this.#apply(t, w);
      this.#update(t);
      const cancel_requested = this.#state(t).cancellation?.isDelivered === false;
      return { ...result, cancel_requested, attempts_left: attemptsLeft(t) };
    } catch (e) {
      if (!RowlockError.is(e)) throw e;
      return { error: { code: e.code === "invalid" ? 3 : 9, message: e.message, reason: e.reason } };
    }
  }

  /** Delivers a signal, or a message if it has an ID. */
  signal(t: Stored, name: string, message: Omit<Message, "order">): { duplicate: boolean; queued?: boolean } {
    const { journal } = this.#state(t);
    const own = message.id ? undefined : journal.find("signal", name);
    const duplicate = message.id ? journal.messageIds.includes(message.id) : own?.state === "done";
    const isCopy = (e: Item): boolean =>
      message.id ? e.message?.id === message.id : e.name === name && e.message?.value === message.value;
    const isLost = isFinished(t) && journal.items.some((e) => message.id && isCopy(e) && isUnreceived(e));
    if (duplicate && !isLost && (message.id || isFinished(t) || journal.items.some(isCopy))) return { duplicate };
    if (isFinished(t) || (own && own.state !== "pending" && !duplicate)) {
      throw refuse(`task ${t.id} no longer waits for signal ${JSON.stringify(name)}`, "signal_too_late");
    }
    journal.accept(message.id || own ? "message" : "signal", name, message);
    this.#update(t);
    return { duplicate, queued: duplicate };
  }

  suspend(t: Stored, { entries: numbers, first, shielded = false }: Suspension): void {
    const state = this.#state(t);
    const entries = state.journal.numbered(numbers);
    const watched = state.journal.watched(entries);
    const has = (kind: StepKind): boolean => watched.some((e) => e.kind === kind);
    if (entries.some((e) => e.keep) && watched.filter((e) => e.kind === "child").length > 1)
      state.givesWay = ++state.keptWaits > PROMPT_RESUMES;
    state.suspension = { entries, first, shielded };
    t.reason = has("signal") ? "waiting_for_signal" : has("child") ? "waiting_for_children" : "sleeping";
    t.state = t.reason === "sleeping" ? "scheduled" : "blocked";
    this.#update(t);
    this.#interruptWait(t);
  }

  /** Notes the outcome of an attempt that is neither complete nor suspended. It cancels a task that has nothing to compensate. */
  attempted(t: Stored, o: Outcome): void {
    const { journal, cancellation, isLeasedToCancel } = this.#state(t);
    const isFinal = o.kind === "failed" && (o.permanent || attemptsLeft(t) === 1);
    if (o.kind === "released") confirmSteps(journal);
    else if (cancellation && (isLeasedToCancel || isFinal) && !journal.items.some((e) => e.position)) {
      this.host.cancel(t, cancellation.reason);
    } else if (o.kind === "failed") reopenSteps(journal, "retry");
  }

  /** Returns what becomes of a task whose handler has returned. With `pending`, it runs again for the messages that are left. */
  completed(t: Stored): { state: "completed" | "cancelled" | "pending" | "dead_letter"; reason: string } {
    const state = this.#states.get(t.id);
    if (state?.cancellation?.isDelivered) {
      state.cancellation.isCompensated = true;
      return { state: "cancelled", reason: state.cancellation.reason };
    }
    const left = state?.journal.items.filter(isUnreceived) ?? [];
    if (!state || !left.some((e) => e.message?.starts)) return { state: "completed", reason: "" };
    const held = left.flatMap((e) => e.message ?? []);
    if (state.held?.every((m) => held.includes(m))) return { state: "dead_letter", reason: "failed" };
    Object.assign(state, { held, baseline: 0, keyPrefix: `${t.id}-${state.journal.last}` });
    state.journal.items = left;
    return { state: "pending", reason: "" };
  }

  /** Cancels a task, after a grace period in milliseconds if it may have something to compensate. */
  cancel(t: Stored, reason: string, grace: number): void {
    const state = this.#state(t);
    if (grace > 0 && reason === "cancelled" && t.state === "dead_letter" && state.cancellation?.isDelivered) return;
    if (grace <= 0 || (state.isLeasedToCancel === undefined && !this.hasWork(t)) || hasEnded(t.state)) {
      this.host.cancel(t, reason);
      return;
    }
    state.cancellation ??= { reason, isDelivered: false };
    t.give_up_at = undefined;
    t.cancel_at = new Date(Math.min(this.host.now() + grace, deadlineOf(t))).toISOString();
    if (state.suspension) this.#interruptWait(t);
    else if (t.state === "running" && !state.cancellation.isDelivered) this.host.notify(t);
    else if (t.state === "scheduled") this.#resume(t);
  }

  /** Ends the sleeps, waits and grace periods whose deadlines have passed. */
  expire(): void {
    const due = new Set([...this.#changed, ...this.#timers.take(this.host.now())]);
    this.#changed.clear();
    const tasks = [...due].filter((t) => this.#states.has(t.id));
    for (const t of tasks.sort((a, b) => this.#state(a).number - this.#state(b).number)) {
      if (isFinished(t)) continue;
      this.#update(t);
      if (deadlineOf(t) <= this.host.now() && t.state !== "dead_letter") this.host.cancel(t, "grace_expired");
    }
  }

  /** Returns the earliest deadline that one of some suspended tasks waits for, or `limit` if that is earlier. */
  nextDeadline(among: (t: Stored) => boolean, limit: number): number {
    return this.#timers.earliest((t) => {
      const { journal, suspension } = this.#states.get(t.id) ?? {};
      if (!journal || !suspension || !among(t)) return Number.POSITIVE_INFINITY;
      return journal.watched(suspension.entries).reduce((at, e) => Math.min(at, entryDeadline(e)), deadlineOf(t));
    }, limit);
  }

  /** Reports a task's end to its parent, and cancels the children of a cancelled task. */
  ended(t: Stored): void {
    const own = this.#states.get(t.id);
    if (own) [own.suspension, t.waiting_for] = [undefined, []];
    if (t.state === "cancelled") for (const e of own?.journal.items ?? []) own?.journal.cancel(e);
    const { parent, entry } = this.#parentOf(t);
    if (!parent || entry?.state !== "pending") return;
    const { journal } = this.#state(parent);
    const error = (t.errors.at(-1) as { message?: string } | undefined)?.message ?? t.reason;
    if (t.state === "completed") journal.finish(entry, "done", { value: t.result });
    else journal.finish(entry, t.state === "cancelled" ? "cancelled" : "failed", { error });
    this.#update(parent);
  }

  /** Prepares the retry of a live task. It ends the backoffs of steps, and a dead letter gets another chance at its provisional failures. */
  retry(t: Stored): void {
    const state = this.#states.get(t.id);
    if (state?.suspension) {
      const backoffs = state.journal.watched(state.suspension.entries).filter(isBackoff);
      if (backoffs.length === 0) throw refuse(`task ${t.id} is suspended`, "wrong_state");
      for (const e of backoffs) state.journal.finish(e, "done");
      this.#resume(t);
    }
    if (t.state !== "dead_letter") return;
    const { parent, entry } = this.#parentOf(t);
    if (entry?.provisional) undoFailure(entry);
    if (parent) this.note(parent);
    if (!state) return;
    const { journal } = state;
    reopenSteps(journal, "operator");
    journal.remove(journal.items.filter((e) => e.provisional && e.state === "timed_out"));
    for (const e of journal.items) if (e.provisional && e.kind === "child") this.#retryChild(journal, e);
  }

  /** Gives the rerun of a finished task its keys and, unless that task completed, its recorded work. */
  rerun(t: Stored, next: Stored): void {
    const { journal, keyPrefix, childPrefixes, cancellation } = this.#state(t);
    Object.assign(this.#state(next), { keyPrefix: keyPrefix ?? t.id, childPrefixes });
    const isCompensating = cancellation?.isDelivered && !cancellation.isCompensated;
    if (isCompensating) this.#state(next).cancellation = { ...cancellation };
    const kept = t.state === "cancelled" ? withoutCancellation(journal, isCompensating) : [];
    this.#state(next).journal.inherit(journal, kept);
    this.note(next);
  }

  /** Repeats an entry and, unless `only` is set, all later ones. `rerun` enqueues a finished task again. Returns the task that will run. */
  rewind(t: Stored, name: string, only: boolean, keepSignals: boolean, rerun: () => Stored): Stored {
    const state = this.#state(t);
    const { journal } = state;
    if (t.state === "running") throw refuse(`task ${t.id} is running`, "wrong_state");
    const named = journal.items.find((e) => e.name === name && e.kind !== "message");
    if (!named) throw errorOf({ code: Grpc.NOT_FOUND, message: `task ${t.id} has no step ${JSON.stringify(name)}` });
    if (!keepSignals && hasLaterSignal(journal, name))
      throw refuse(
        `task ${t.id} received a signal after ${JSON.stringify(name)}: pass signals to keep or discard it`,
        "signal_received",
      );
    const isChildRetry = only && named.state === "failed" && named.child_id && !isFinished(t);
    if (isChildRetry) this.#retryChild(journal, named);
    const next = isFinished(t) ? rerun() : t;
    if (next !== t) delete this.#state(next).cancellation;
    const kept = isChildRetry ? journal.items : rewound(journal, name, only);
    const undone = new Set(t.state === "cancelled" ? withoutCancellation(journal).map((e) => e.number) : undefined);
    this.#state(next).journal.inherit(
      journal,
      t.state === "cancelled" ? kept.filter((e) => undone.has(e.number)) : kept,
    );
    next.retry_count = 0;
    this.#resume(next);
    return next;
  }

  delete(id: string): void {
    this.#states.delete(id);
  }

  #state(t: Stored): State {
    const found = this.#states.get(t.id);
    if (found) return found;
    const journal = new TaskJournal({
      now: () => this.host.now(),
      progress: (kind) => {
        if (state.repeats && kind !== "signal") return;
        state.hasProgressed = true;
        state.baseline += t.retry_count;
        t.retry_count = 0;
      },
      abandon: (id) => {
        const child = this.host.find(id);
        if (child && !isFinished(child)) this.host.cancel(child, "parent_cancelled");
      },
    });
    const state: State = { number: ++this.#last, journal, baseline: 0, keptWaits: 0 };
    this.#states.set(t.id, state);
    return state;
  }

  #parentOf(t: Stored): { parent: Stored | undefined; entry: Item | undefined } {
    const id = t.spawned_by ?? "";
    return { parent: this.host.find(id), entry: this.#states.get(id)?.journal.entryOfChild(t.id) };
  }

  #retryChild(journal: TaskJournal, entry: Item): void {
    const child = this.host.find(entry.child_id ?? "");
    if (!child || child.state === "cancelled") return void journal.remove([entry]);
    undoFailure(entry);
    if (child.state === "completed") journal.finish(entry, "done", { value: child.result });
    else if (child.state === "dead_letter") this.host.retry(child);
  }

  #apply(t: Stored, w: ApiWrite): Written {
    const state = this.#state(t);
    const { journal, cancellation } = state;
    journal.settle();
    const confirmed = journal.numbered(w.confirm);
    if (confirmed.some((e) => e.state === "pending" || e.state === "done")) {
      throw refuse("a repair has undone the failure", "journal_changed");
    }
    for (const e of confirmed) Object.assign(e, { provisional: false, reopened: false });
    const isDue = (): boolean => !cancellation?.isDelivered && !journal.mayBeCompensating(w.run, w.forget);
    if (w.interrupt && !(cancellation && (w.stopped || isDue()))) return {};
    const previous = w.kind && journal.find(w.kind, w.name);
    const isNewValue = w.kind === "checkpoint" && (w.revision ?? 0) > Number(previous?.revision ?? 0);
    const forgotten = journal.numbered(w.forget);
    if (w.interrupt) this.#interrupt(t, journal.watched(journal.numbered(w.cancel)));
    else for (const e of journal.numbered(w.cancel)) e.state === "pending" ? journal.cancel(e) : journal.takeBack(e);
    journal.remove(isNewValue && previous ? [...forgotten, previous] : forgotten);
    const iteration = w.forget_prefix !== undefined && forgotten.length > 0 ? journal.iterate(w.forget_prefix) : 0;
    if (isNewValue && forgotten.length > 0) {
      state.hasProgressed = true;
      [t.attempt, t.retry_count, state.baseline] = [1, 0, 0];
    }
    if (isNewValue) state.repeats = false;
    else if (w.kind === "checkpoint" && forgotten.length > 0 && !state.repeats) {
      state.hasProgressed = false;
      [state.repeats, state.baseline, t.retry_count] = [true, 0, t.retry_count + state.baseline];
    }
    if (!w.kind) return {};
    const existing = journal.find(w.kind, w.name);
    const entry = existing ?? journal.add(w.kind, w.name, w.kind === "step" ? w.seconds : 0);
    entry.position ||= previous?.position || (existing ? ++journal.last : entry.number);
    if (!existing) this.#fill(t, entry, w);
    journal.settle();
    const changed = entry.keep && entry.winner ? [entry.winner] : entry.candidates;
    const candidates = entry.state === "pending" ? [] : journal.numbered(changed).map(view);
    return { entry: view(entry), existing: existing !== undefined, candidates, iteration };
  }

  /** Sets the fields of a new entry. */
  #fill(t: Stored, entry: Item, w: ApiWrite): void {
    const { journal, cancellation } = this.#state(t);
    const { kind, value = "", error, error_detail = "", seconds = 0, reopen = "never", run = false } = w;
    if (w.attempt) entry.attempt = w.attempt;
    if (w.save_number) entry.save_number = String(w.save_number);
    if (kind === "sleep" && entry.name.endsWith(RETRY_SUFFIX)) entry.backoff = w.backoff !== false;
    if (w.interrupt && cancellation) {
      journal.finish(entry, "cancelled", { interrupted: true });
      cancellation.isDelivered = true;
    } else if (error)
      journal.finish(entry, "failed", { error, error_detail, reopen, run, provisional: reopen !== "never" });
    else if (kind === "step") journal.finish(entry, "done", { value });
    else if (kind === "checkpoint") journal.finish(entry, "done", { value, revision: String(w.revision) });
    else if (kind === "race") Object.assign(entry, { candidates: w.candidates, keep: w.keep });
    else if (w.child) {
      const inherits = w.child.queue === t.queue && !w.child.fair_key;
      const child = this.host.spawn(inherits && t.fair_key ? { ...w.child, fair_key: t.fair_key } : w.child);
      if (child) this.#adopt(t, entry, child);
      else journal.finish(entry, "failed", { error: `the unique key ${w.child.unique_key} is taken` });
    } else {
      if (w.mailbox && w.mailbox !== entry.name) entry.mailbox = w.mailbox;
      journal.settle(); // a message that is already there does not time out
      if (kind === "sleep" || seconds > 0)
        entry.deadline = w.until ?? new Date(this.host.now() + seconds * 1000).toISOString();
    }
  }

  #adopt(t: Stored, entry: Item, child: Stored): void {
    const state = this.#state(t);
    state.journal.setChild(entry, child.id);
    child.spawned_by = t.id;
    const iterations = [...state.journal.iterations].map(([prefix, n]) => (entry.name.startsWith(prefix) ? n : 0));
    const key = `${state.keyPrefix ?? t.id}.${Math.max(0, ...iterations)}/${entry.name}`;
    state.childPrefixes ??= new Map();
    const keyPrefix = state.childPrefixes.get(key) ?? child.id;
    state.childPrefixes.set(key, keyPrefix);
    this.#state(child).keyPrefix = keyPrefix;
  }

  /** Delivers a requested cancellation to the entries that a suspended task waits for. */
  #interruptWait(t: Stored): void {
    const { journal, suspension, cancellation } = this.#state(t);
    if (!suspension || suspension.shielded || cancellation?.isDelivered !== false) return;
    const isProtected = (e: Item): boolean => isBackoff(e) && journal.mayBeCompensating(stepOf(journal, e)?.run);
    const entries = journal.watched(suspension.entries).filter((e) => !isProtected(e));
    if (entries.length === 0) return;
    cancellation.isDelivered = true;
    this.#interrupt(t, entries);
    this.#resume(t);
  }

  #interrupt(t: Stored, entries: Item[]): void {
    const { journal } = this.#state(t);
    for (const e of entries) {
      const step = stepOf(journal, e);
      if (step) journal.remove([e]);
      journal.finish(step ?? e, "cancelled", { interrupted: true });
      const child = this.host.find(e.child_id ?? "");
      if (child) this.cancel(child, "parent_cancelled", deadlineOf(t) - this.host.now());
    }
  }

  /** Brings a task up to date with its journal. */
  #update(t: Stored): void {
    const { journal, suspension } = this.#state(t);
    journal.settle();
    this.#timers.note(t);
    t.unreceived = journal.unreceived.length;
    if (!suspension) return;
    const signals = journal.awaitsSignals ? journal.watched(suspension.entries).filter((e) => e.kind === "signal") : [];
    t.waiting_for = [...new Set(signals.map((e) => e.mailbox || e.name))].sort();
    if (isOver(suspension)) this.#resume(t);
  }

  #resume(t: Stored): void {
    this.#state(t).suspension = undefined;
    Object.assign(t, {
      state: "pending",
      reason: "",
      waiting_for: [],
      run_at: new Date(this.host.now()).toISOString(),
    });
  }
}

/** Reports whether enough entries have ended. It looks at all of them only when those that it last found pending have ended. */
function isOver(suspension: NonNullable<State["suspension"]>): boolean {
  const { entries, first, left = [] } = suspension;
  if (first) return entries.some((e) => e.state !== "pending");
  while (left.length > 0 && left.at(-1)?.state !== "pending") left.pop();
  if (left.length > 0) return false;
  suspension.left = entries.filter((e) => e.state === "pending");
  return suspension.left.length === 0;
}

/** Returns the step that waits for a retry sleep. */
function stepOf(journal: TaskJournal, sleep: Item): Item | undefined {
  return isBackoff(sleep) ? journal.find("step", sleep.name.slice(0, -RETRY_SUFFIX.length)) : undefined;
}

/** Returns the end of a task's grace period, or Infinity. */
function deadlineOf(t: Stored): number {
  return t.cancel_at ? Date.parse(t.cancel_at) : Number.POSITIVE_INFINITY;
}

/** Returns how many attempts of a running task may still fail, including the current one. */
function attemptsLeft(t: Stored): number {
  return Math.max(t.max_attempts - t.retry_count, 1);
}
