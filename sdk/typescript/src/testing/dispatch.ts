import { Heap } from "./heap.js";
import { byId, getOrAdd, type Stored } from "./records.js";

/** A pending task's place in a lane. It is replaced whenever the task changes. */
interface Ticket {
  task: Stored;
  priority: number;
  /** It has left its lane to wait for its singleton key. */
  isParked: boolean;
}

/** The pending tasks of a group that have the same fair key. */
interface Lane {
  group: Group;
  fairKey: string;
  tickets: Heap<Ticket>;
  /** Its place in the group. It can be better than the lane deserves by now, but never worse. */
  rank?: Rank | undefined;
}

interface Rank {
  lane: Lane;
  ticket: Ticket;
  turn: number;
  /** When the hold ends for which the lane was set aside, or 0. */
  heldUntil: number;
}

/** The pending tasks that have the same queue and handler. */
interface Group {
  lanes: Map<string, Lane>;
  ranks: Heap<Rank>;
  /** The lanes that are set aside, by the ends of their holds. */
  held: Heap<Rank>;
}

/** When a task became ready or will be, with a sequence number that breaks ties. */
interface Place {
  task: Stored;
  at: number;
  number: number;
}

/** The tasks of a queue that have the same singleton key. */
interface SingletonKey {
  running: Set<Stored>;
  /** The ordered tasks that have started and not ended. They keep the key between attempts. */
  holders: Set<Stored>;
  /** The ordered tasks that are pending. */
  ordered: Set<Stored>;
  pending: Heap<Place>;
  parked: Map<Lane, Heap<Ticket>>;
}

/** What the dispatch needs to know about a task. */
export interface DispatchHost {
  priority(t: Stored): number;
  /** Returns when the last hold on a task ends, or 0 if it is not held. */
  heldUntil(t: Stored): number;
}

const byTicket = (a: Ticket, b: Ticket): number => b.priority - a.priority || byId(a.task, b.task);
const byRank = (a: Rank, b: Rank): number =>
  b.ticket.priority - a.ticket.priority || a.turn - b.turn || byId(a.ticket.task, b.ticket.task);
const byHoldEnd = (a: Rank, b: Rank): number => Number(a.heldUntil > b.heldUntil) - Number(a.heldUntil < b.heldUntil);
const isCurrent = (rank: Rank): boolean => rank.lane.rank === rank;

/** Decides which task of the test client runs next, from priorities, keys and holds, without looking at the others. */
export class Dispatch {
  readonly #changed = new Set<Stored>();
  readonly #tickets = new WeakMap<Stored, Ticket>();
  readonly #places = new WeakMap<Stored, Place>();
  readonly #groups = new Map<string, Group>();
  /** The groups that may have pending tasks. */
  readonly #active = new Set<Group>();
  readonly #keys = new Map<string, SingletonKey>();
  /** When each fair key last had its turn. */
  readonly #turns = new Map<string, number>();
  #last = 0;

  constructor(private readonly host: DispatchHost) {}

  clear(): void {
    for (const all of [this.#changed, this.#groups, this.#active, this.#keys, this.#turns]) all.clear();
  }

  /** Records that a task has changed. */
  note(t: Stored): void {
    this.#changed.add(t);
  }

  /** Puts a task at the end of its key's order. */
  placeLast(task: Stored, now: number): void {
    this.#places.set(task, { task, at: Math.max(now, Date.parse(task.run_at)), number: ++this.#last });
    this.note(task);
  }

  started(t: Stored): void {
    if (t.ordered) this.#keyOf(t)?.holders.add(t);
    this.#turns.set(t.fair_key ?? "", ++this.#last);
  }

  ended(t: Stored): void {
    this.#keyOf(t)?.holders.delete(t);
  }

  /** Records that a hold was lifted from a fair key or, without one, from any tasks. */
  lifted(fairKey: string | undefined): void {
    for (const { lanes } of this.#active) {
      const affected = fairKey === undefined ? lanes.values() : [lanes.get(fairKey)];
      for (const lane of affected) if (lane?.rank?.heldUntil) this.#rank(lane);
    }
  }

  /** Reports whether a task does not have to wait for another with the same singleton key. */
  admits(t: Stored): boolean {
    this.#update();
    const key = this.#keyOf(t);
    return ((key && firstOf(key)) ?? t) === t;
  }

  /**
   * Returns the first admitted task that is not held and for which both functions return true. `accepts` must depend only on a
   * task's queue and handler, and `mayStart` only on those and its fair key.
   */
  next(accepts: (t: Stored) => boolean, mayStart: (t: Stored) => boolean): Stored | undefined {
    this.#update();
    let best: Rank | undefined;
    for (const group of this.#active) {
      this.#release(group);
      const top = group.ranks.top ?? group.held.top;
      if (!top) this.#active.delete(group);
      const rank = top && accepts(top.ticket.task) ? this.#bestOf(group, mayStart) : undefined;
      if (rank && (!best || byRank(rank, best) < 0)) best = rank;
    }
    return best?.ticket.task;
  }

  /** Returns when a hold next ends for an admitted task, or Infinity. Call it after `next` has found none with the same `accepts`. */
  nextHoldEnd(accepts: (t: Stored) => boolean): number {
    let end = Number.POSITIVE_INFINITY;
    for (const { held } of this.#active) {
      if (held.top && accepts(held.top.ticket.task)) end = Math.min(end, held.top.heldUntil);
    }
    return end;
  }

  /** Ranks held lanes again, until the first is one whose task still waits only for the same hold. */
  #release({ held }: Group): void {
    for (let rank = held.top; rank; rank = held.top) {
      const { lane, ticket, heldUntil } = rank;
      if (lane.tickets.top === ticket && this.admits(ticket.task) && this.host.heldUntil(ticket.task) === heldUntil)
        return;
      this.#rank(lane);
    }
  }

  #bestOf({ ranks }: Group, mayStart: (t: Stored) => boolean): Rank | undefined {
    const passed: Rank[] = [];
    for (let rank = ranks.top; rank; rank = ranks.top) {
      const { lane, ticket, turn } = rank;
      const heldUntil = this.host.heldUntil(ticket.task);
      if (lane.tickets.top !== ticket || turn !== this.#turnOf(lane)) this.#rank(lane);
      else if (!this.admits(ticket.task)) this.#park(lane, ticket);
      else if (heldUntil > 0) this.#setAside({ ...rank, heldUntil });
      else if (mayStart(ticket.task)) break;
      else passed.push(ranks.pop() as Rank);
    }
    const best = ranks.top;
    for (const rank of passed) ranks.push(rank);
    return best;
  }

  /** Replaces a lane's rank with one that waits for a hold. */
  #setAside(rank: Rank): void {
    rank.lane.rank = rank;
    rank.lane.group.held.push(rank);
  }

  #update(): void {
    if (this.#changed.size === 0) return;
    const keys = new Set<SingletonKey>();
    for (const t of this.#changed) {
      const isPending = t.state === "pending";
      if (isPending) this.#issueTicket(t);
      else this.#tickets.delete(t);
      const key = this.#keyOf(t);
      if (!key) continue;
      keys.add(key);
      key.running[t.state === "running" ? "add" : "delete"](t);
      key.ordered[isPending && t.ordered ? "add" : "delete"](t);
      if (isPending) key.pending.push(this.#places.get(t) as Place);
    }
    this.#changed.clear();
    for (const key of keys) this.#unpark(key);
  }

  #issueTicket(task: Stored): void {
    const ticket = { task, priority: this.host.priority(task), isParked: false };
    this.#tickets.set(task, ticket);
    const lane = this.#laneOf(task);
    lane.tickets.push(ticket);
    if (lane.tickets.top === ticket) this.#rank(lane);
  }

  #rank(lane: Lane): void {
    const ticket = lane.tickets.top;
    lane.rank = ticket && { lane, ticket, turn: this.#turnOf(lane), heldUntil: 0 };
    if (!lane.rank) return;
    lane.group.ranks.push(lane.rank);
    this.#active.add(lane.group);
  }

  /** Takes the first ticket out of its lane. */
  #park(lane: Lane, ticket: Ticket): void {
    lane.tickets.pop();
    ticket.isParked = true;
    const { parked } = this.#keyOf(ticket.task) as SingletonKey;
    getOrAdd(parked, lane, () => this.#newTickets()).push(ticket);
  }

  /** Returns to their lanes the tasks that could be the next of a key. */
  #unpark(key: SingletonKey): void {
    const first = firstOf(key);
    if (first && this.#tickets.get(first)?.isParked) this.#issueTicket(first);
    if (first) return;
    for (const [lane, { top }] of key.parked) {
      if (top) this.#issueTicket(top.task);
      else key.parked.delete(lane);
    }
  }

  #turnOf(lane: Lane): number {
    return this.#turns.get(lane.fairKey) ?? 0;
  }

  #newTickets(): Heap<Ticket> {
    return new Heap(byTicket, (ticket) => this.#tickets.get(ticket.task) === ticket);
  }

  #laneOf({ queue, kind, failure, fair_key: fairKey = "" }: Stored): Lane {
    const group = getOrAdd(this.#groups, JSON.stringify([queue, kind, failure?.kind]), () => ({
      lanes: new Map(),
      ranks: new Heap(byRank, isCurrent),
      held: new Heap(byHoldEnd, isCurrent),
    }));
    return getOrAdd(group.lanes, fairKey, () => ({ group, fairKey, tickets: this.#newTickets() }));
  }

  #keyOf({ queue, singleton_key }: Stored): SingletonKey | undefined {
    if (!singleton_key) return undefined;
    return getOrAdd(this.#keys, JSON.stringify([queue, singleton_key]), () => ({
      running: new Set(),
      holders: new Set(),
      ordered: new Set(),
      pending: new Heap<Place>(
        (a, b) => a.at - b.at || a.number - b.number,
        (place) => place.task.state === "pending" && this.#places.get(place.task) === place,
      ),
      parked: new Map(),
    }));
  }
}

/** Returns the only task of a key that may run now, or undefined if any may. */
function firstOf({ running, holders, ordered, pending }: SingletonKey): Stored | undefined {
  const [busy] = running.size > 0 ? running : holders;
  return busy ?? (ordered.size > 0 ? pending.top?.task : undefined);
}
