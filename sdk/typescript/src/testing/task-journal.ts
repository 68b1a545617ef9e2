import { errorOf, Grpc } from "../errors.js";
import { type Entry, isBackoff, RETRY_SUFFIX, type StepKind, type StepState } from "../steps/store.js";

/** A signal or message that a task has accepted. */
export interface Message {
  value: string;
  /** Orders it among the journal's other events. */
  order: number;
  id?: string | undefined;
  /** It was sent together with a task to start. */
  starts?: boolean;
}

/** An entry with the state that only the server has. */
export interface Item extends Entry {
  /** Orders the ends of entries. The clock's resolution is too low for that. */
  order?: number;
  /** The order of the last event before the entry was added. */
  begun?: number;
  /** Which retries reopen a provisional failure of a step. */
  reopen?: string | undefined;
  message?: Message | undefined;
  /** A race keeps its losers. */
  keep?: boolean | undefined;
  hasWon?: boolean;
  /** The number of a race's winner. */
  winner?: number;
  /** The number of the race that cancelled it. */
  lostTo?: number;
}

export interface JournalEvents {
  now(): number;
  /** The task has made progress. */
  progress(kind: StepKind): void;
  /** The task no longer needs a child. */
  abandon(childId: string): void;
}

const MAX_ENTRIES = 20_000;
const MAX_MESSAGES = 1_000;

export const isUnreceived = (e: Entry): boolean =>
  e.kind === "message" || (e.kind === "signal" && e.state === "done" && !e.position);

/** Returns when a sleep ends or a wait times out, or Infinity. */
export const entryDeadline = (e: Entry): number => (e.deadline ? Date.parse(e.deadline) : Number.POSITIVE_INFINITY);

/** The entries of one task in the test client, with its mailboxes and races. */
export class TaskJournal {
  #items: Item[] = [];
  readonly #byNumber = new Map<number, Item>();
  readonly #byName = new Map<string, Item>();
  readonly #byChild = new Map<string, Item>();
  /** Includes the entries that `settle` can end, and the unreceived ones. */
  #open: Item[] = [];
  last = 0;
  iterations = new Map<string, number>();
  messageIds: string[] = [];
  #order = 0;
  /** The time of the last event, in microseconds. */
  #clock = 0;

  constructor(private readonly events: JournalEvents) {}

  /** In the order of their numbers. */
  get items(): Item[] {
    return this.#items;
  }

  set items(items: Item[]) {
    [this.#items, this.#open] = [[], []];
    for (const index of [this.#byNumber, this.#byName, this.#byChild]) index.clear();
    for (const e of items) this.#append(e);
  }

  get unreceived(): Item[] {
    return this.#open.filter(isUnreceived);
  }

  get awaitsSignals(): boolean {
    return this.#open.some((e) => e.kind === "signal" && e.state === "pending");
  }

  /** The earliest deadline of the pending entries, or Infinity. */
  get nextDeadline(): number {
    const pending = this.#open.filter((e) => e.state === "pending");
    return pending.reduce((at, e) => Math.min(at, entryDeadline(e)), Number.POSITIVE_INFINITY);
  }

  #append(e: Item): void {
    this.#items.push(e);
    this.#byNumber.set(e.number, e);
    if (!this.find(e.kind, e.name)) this.#byName.set(`${e.kind} ${e.name}`, e);
    if (e.child_id) this.#byChild.set(e.child_id, e);
    if (e.kind !== "child") this.#open.push(e);
  }

  setChild(e: Item, id: string): void {
    e.child_id = id;
    this.#byChild.set(id, e);
  }

  entryOfChild(id: string): Item | undefined {
    return this.#byChild.get(id);
  }

  /** Takes copies of the entries of another journal. */
  inherit(other: TaskJournal, items: Item[]): void {
    this.items = items.map((e) => ({ ...e }));
    [this.last, this.#order, this.iterations] = [other.last, other.#order, new Map(other.iterations)];
  }

  /** Whether no checkpoint, and no sleep or signal that ended well, has followed some failure that protects a step. */
  mayBeCompensating(isRun: boolean | undefined, ignored: readonly number[] = []): boolean {
    let [reached, begun] = [0, 0];
    for (const e of this.items) {
      if (e.state !== "done" || !e.position || isBackoff(e)) continue;
      if (e.kind !== "checkpoint" && e.kind !== "sleep" && e.kind !== "signal") continue;
      [reached, begun] = [Math.max(reached, e.number, e.position), Math.max(begun, e.begun ?? 0)];
    }
    return this.items.some((e) => {
      if ((e.state !== "failed" && e.state !== "timed_out") || e.run || ignored.includes(e.number)) return false;
      if (e.kind !== "step") return !isRun && (e.order ?? 0) > begun;
      return e.number > reached && !this.backoffOf(e.name);
    });
  }

  find(kind: StepKind, name: string): Item | undefined {
    return this.#byName.get(`${kind} ${name}`);
  }

  /** Returns the sleep of a step that waits for its retry. */
  backoffOf(step: string): Item | undefined {
    const sleep = this.find("sleep", step + RETRY_SUFFIX);
    return sleep && isBackoff(sleep) ? sleep : undefined;
  }

  numbered(numbers: readonly number[] = []): Item[] {
    const found = [...new Set(numbers)].sort((a, b) => a - b).map((number) => this.#byNumber.get(number));
    return found.filter((e) => e !== undefined);
  }

  /** Returns the pending entries among some, and the pending candidates of their races. */
  watched(items: Item[]): Item[] {
    const pending = items.filter((e) => e.state === "pending");
    const candidates = this.numbered(pending.flatMap((e) => e.candidates ?? []));
    return [...new Set([...pending, ...candidates.filter((e) => e.state === "pending")])];
  }

  add(kind: StepKind, name: string, seconds = 0): Item {
    if (this.items.length >= MAX_ENTRIES) {
      throw errorOf({
        code: Grpc.FAILED_PRECONDITION,
        message: `the journal has ${MAX_ENTRIES} entries`,
        reason: "journal_full",
      });
    }
    const item: Item = { number: ++this.last, kind, name, state: "pending", started_at: this.#time(seconds) };
    item.begun = this.#order;
    this.#append(item);
    return item;
  }

  remove(items: readonly Item[]): void {
    const removed = new Set(items);
    if (removed.size > 0) this.items = this.items.filter((e) => !removed.has(e));
  }

  /** Ends an entry. Call `settle` afterwards. */
  finish(item: Item, state: StepState, fields: Partial<Item> = {}): void {
    const provisional = item.kind !== "step" && (state === "failed" || state === "timed_out");
    Object.assign(item, { state, provisional, finished_at: this.#time(), order: ++this.#order, ...fields });
    if (state === "done" && item.position && item.kind !== "race" && !isBackoff(item)) this.events.progress(item.kind);
  }

  /** Cancels a pending entry, and the task of a pending or failed child. */
  cancel(item: Item): void {
    if (item.state === "pending") this.finish(item, "cancelled");
    else if (item.state !== "failed") return;
    if (item.child_id) this.events.abandon(item.child_id);
  }

  /** Cancels a signal entry, and puts the message that it has received back into its mailbox. */
  takeBack(item: Item): void {
    const { message } = item;
    if (!message || item.state !== "done") return;
    this.finish(item, "cancelled", { value: "", message: undefined });
    this.#store("message", item.mailbox || item.name, message);
  }

  /** Accepts a signal or message. Call `settle` afterwards. */
  accept(kind: "signal" | "message", mailbox: string, message: Omit<Message, "order">): void {
    if (this.#open.filter((e) => e.kind === "message").length >= MAX_MESSAGES) {
      throw errorOf({
        code: Grpc.RESOURCE_EXHAUSTED,
        message: `the task has ${MAX_MESSAGES} unreceived messages`,
        reason: "mailbox_full",
      });
    }
    this.#store(kind, mailbox, { ...message, order: ++this.#order });
    if (message.id) this.messageIds = [...this.messageIds.slice(1 - MAX_MESSAGES), message.id];
  }

  /** Starts a new iteration of a prefix, and returns its number. */
  iterate(prefix: string): number {
    const next = Math.max(0, ...this.iterations.values()) + 1;
    this.iterations.set(prefix, next);
    return next;
  }

  /** Ends the entries whose deadlines have passed, gives messages to the entries that wait for them, and decides races. */
  settle(): void {
    this.#open = this.#open.filter((e) => e.state === "pending" || isUnreceived(e));
    const pending = this.#open.filter((e) => e.state === "pending");
    const due = pending.filter((e) => entryDeadline(e) <= this.events.now());
    due.sort((a, b) => entryDeadline(a) - entryDeadline(b));
    const races = pending.filter((e) => e.kind === "race");
    const decide = (): boolean => races.filter((race) => race.state === "pending" && this.#decide(race)).length > 0;
    for (const e of due) {
      decide();
      if (e.state !== "pending") continue;
      this.finish(e, e.kind === "sleep" ? "done" : "timed_out", { finished_at: e.deadline ?? null });
    }
    const receivers = pending.filter((e) => e.kind === "signal");
    while (decide() || receivers.some((e) => e.state === "pending" && this.#receive(e)));
  }

  #store(kind: "signal" | "message", name: string, message: Message): void {
    this.finish(this.add(kind, name), "done", { value: message.value, order: message.order, message });
  }

  /** Gives an entry the oldest message of its mailbox, and reports whether there was one. */
  #receive(receiver: Item): boolean {
    const waiting = this.unreceived.filter((e) => e.name === (receiver.mailbox || receiver.name));
    const [oldest] = waiting.sort(byOrder);
    if (!oldest?.message) return false;
    const { message } = oldest;
    this.remove([oldest]);
    this.finish(receiver, "done", { value: message.value, order: message.order, message });
    return true;
  }

  /** Reports whether the race has ended. */
  #decide(race: Item): boolean {
    const field = this.numbered(race.candidates).filter((e) => e.state !== "cancelled");
    const ended = field.filter((e) => e.state !== "pending").sort(byOrder);
    // Without keep, a signal that lost to a timer would never be read.
    const signal = ended.find((e) => e.kind === "signal" && e.state === "done");
    const winner = ended[0]?.kind === "sleep" && !race.keep ? (signal ?? ended[0]) : ended[0];
    if (field.length === 0) this.finish(race, "cancelled");
    if (!winner) return field.length === 0;
    Object.assign(winner, { hasWon: true, provisional: false });
    const value = Buffer.from(JSON.stringify({ kind: winner.kind, name: winner.name })).toString("base64");
    this.finish(race, "done", { value, winner: winner.number });
    for (const loser of race.keep ? [] : field) {
      if (loser.state === "pending") this.cancel(loser);
      else if (loser.mailbox && !loser.hasWon) this.takeBack(loser);
      if (loser.state === "cancelled") loser.lostTo = race.number;
    }
    return true;
  }

  /** Returns the time some seconds ago. No two events have the same time, because handlers get their results in that order. */
  #time(ago = 0): string {
    this.#clock = Math.max(this.events.now() * 1000, this.#clock + 1);
    const time = Math.round(this.#clock - ago * 1e6);
    return new Date(time / 1000).toISOString().replace("Z", `${String(time % 1000).padStart(3, "0")}Z`);
  }
}

function byOrder(a: Item, b: Item): number {
  return (a.order ?? 0) - (b.order ?? 0);
}

/** Returns an entry in the API's form. */
export function view(item: Item): Entry {
  const { order: _o, begun: _b, reopen: _r, message: _m, keep, hasWon: _w, winner, lostTo: _l, ...entry } = item;
  if (keep && winner) entry.candidates = [winner];
  return { ...entry, value_bytes: Buffer.byteLength(entry.value ?? "", "base64") };
}
