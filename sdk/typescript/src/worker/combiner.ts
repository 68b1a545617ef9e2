// Gathers the callers of a combined function into groups. `sdk/conformance/combine.json` tests the rule in all SDKs.
import { AsyncResource } from "node:async_hooks";
import { clearTimeout, LONGEST_TIMER, performance, setTimeout } from "../clock.js";
import { onAbort } from "../signals.js";

/** Only callers in the same lane share a call, so that a bad item cannot use up the attempts of others. */
export type Lane = "first" | "retry" | "last" | "alone";

/** The context in which the SDK was loaded. A call in a member's context would inherit its task, trace and transaction. */
const neutral = new AsyncResource("rowlock.combine");

interface Member<Item> {
  readonly item: Item;
  group: Group<Item>;
  settle(result: PromiseSettledResult<unknown>): void;
}

/** The callers that share one call. */
interface Group<Item> {
  readonly lane: Lane;
  readonly key: unknown;
  /** Those that have not stopped. */
  readonly members: Set<Member<Item>>;
  /** When a last retry stops waiting for its own call, by `performance.now`. */
  readonly lateAt: number | undefined;
  timer?: ReturnType<typeof setTimeout>;
  /** Set when the call starts. */
  call?: { readonly controller: AbortController; readonly ended: Promise<void> };
}

/** Decides when the calls of one combined function start, and who shares them. */
export class Combiner<Item> {
  /** The groups that accept more members, by lane and key. */
  readonly #open: Record<Lane, Map<unknown, Group<Item>>> = {
    first: new Map(),
    retry: new Map(),
    last: new Map(),
    alone: new Map(),
  };
  /** The groups that are full or have waited long enough, the oldest first. */
  readonly #due = new Set<Group<Item>>();
  /** The groups whose calls are running and still have a member. */
  readonly #running = new Set<Group<Item>>();

  constructor(
    private readonly size: number,
    private readonly wait: number,
    private readonly calls: number,
    private readonly call: (items: Item[], signal: AbortSignal) => Promise<PromiseSettledResult<unknown>[]>,
  ) {}

  /** Adds an item to a call, and returns its result. If the signal is aborted first, it rejects with the signal's reason. */
  submit(item: Item, lane: Lane, key: unknown, signal: AbortSignal | undefined, lateAt?: number): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const group = this.#open[lane].get(key) ?? this.#newGroup(lane, key, lateAt);
      const forget = onAbort(signal, () => void this.#leave(member).then(() => reject(signal?.reason)));
      const member: Member<Item> = {
        item,
        group,
        settle(result) {
          forget();
          if (result.status === "fulfilled") resolve(result.value);
          else reject(result.reason);
        },
      };
      group.members.add(member);
      if (lane === "last" || lane === "alone" || group.members.size === this.size) {
        this.#close(group);
        this.#markDue(group);
      }
    });
  }

  #newGroup(lane: Lane, key: unknown, lateAt: number | undefined): Group<Item> {
    const group: Group<Item> = { lane, key, lateAt, members: new Set() };
    group.timer = setTimeout(() => this.#markDue(group), Math.min(this.wait, LONGEST_TIMER));
    this.#open[lane].set(key, group);
    return group;
  }

  /** Keeps further members out of a group. */
  #close(group: Group<Item>): void {
    clearTimeout(group.timer);
    const open = this.#open[group.lane];
    if (open.get(group.key) === group) open.delete(group.key);
  }

  #markDue(group: Group<Item>): void {
    this.#due.add(group);
    this.#startDue();
  }

  #startDue(): void {
    while (this.#due.size > 0 && this.#running.size < this.calls) {
      const group = this.#mergeLate() ?? (this.#due.values().next().value as Group<Item>);
      this.#close(group);
      this.#due.delete(group);
      this.#running.add(group);
      const controller = new AbortController();
      group.call = { controller, ended: neutral.runInAsyncScope(() => this.#run(group, controller.signal)) };
    }
  }

  /**
   * Returns the group of the first last retry that is late, if any. It adds the other late ones with the same key, which would time out
   * if each waited for its own call.
   */
  #mergeLate(): Group<Item> | undefined {
    const now = performance.now();
    let late: Group<Item> | undefined;
    for (const group of this.#due) {
      if (group.lateAt === undefined || now < group.lateAt) continue;
      late ??= group;
      if (group === late || group.key !== late.key || late.members.size === this.size) continue;
      this.#due.delete(group);
      for (const member of group.members) {
        member.group = late;
        late.members.add(member);
      }
    }
    return late;
  }

  async #run(group: Group<Item>, signal: AbortSignal): Promise<void> {
    const members = [...group.members];
    const items = members.map((member) => member.item);
    await Promise.resolve(); // the program's code must not run in the middle of a change to this class
    const results = await this.call(items, signal);
    this.#remove(group);
    for (const [i, result] of results.entries()) {
      const member = members[i] as Member<Item>;
      if (group.members.has(member)) member.settle(result);
    }
  }

  /** Removes a member. The last one stays until the call has ended, so that the worker sees a hung call as a stuck handler. */
  async #leave(member: Member<Item>): Promise<void> {
    const { group } = member;
    group.members.delete(member);
    if (group.members.size > 0) return;
    neutral.runInAsyncScope(() => group.call?.controller.abort());
    this.#remove(group); // or a few hung calls would block all later ones
    await group.call?.ended;
  }

  #remove(group: Group<Item>): void {
    this.#close(group);
    this.#due.delete(group);
    this.#running.delete(group);
    this.#startDue();
  }
}
