// Gathers the callers of a combined function into groups. `sdk/conformance/combine.json` tests the rule in all SDKs.
import { AsyncResource } from "node:async_hooks";
import { clearTimeout, setTimeout } from "../clock.js";
import { onAbort } from "../signals.js";

/** Only callers in the same lane share a call, so that a bad item cannot use up the attempts of others. */
export type Lane = "first" | "retry" | "alone";

const LONGEST_TIMER = 2 ** 31 - 1;

/** The context in which the SDK was loaded. A call in a member's context would inherit its task, trace and transaction. */
const neutral = new AsyncResource("rowlock.combine");

interface Member<Item> {
  readonly item: Item;
  settle(result: PromiseSettledResult<unknown>): void;
}

/** The callers that share one call. */
interface Group<Item> {
  readonly lane: Lane;
  readonly key: unknown;
  /** Those that have not stopped. */
  readonly members: Set<Member<Item>>;
  timer?: ReturnType<typeof setTimeout>;
  /** Set when the call starts. */
  call?: { readonly controller: AbortController; readonly ended: Promise<void> };
}

/** Decides when the calls of one combined function start, and who shares them. */
export class Combiner<Item> {
  /** The groups that accept more members, by lane and key. */
  readonly #open: Record<Lane, Map<unknown, Group<Item>>> = { first: new Map(), retry: new Map(), alone: new Map() };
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

  /** Whether a call that became due now would have to wait for another to end. */
  get isBusy(): boolean {
    return this.#running.size >= this.calls;
  }

  /** Adds an item to a call, and returns its result. If the signal is aborted first, it rejects with the signal's reason. */
  submit(item: Item, lane: Lane, key: unknown, signal: AbortSignal | undefined): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const group = this.#open[lane].get(key) ?? this.#newGroup(lane, key);
      const forget = onAbort(signal, () => void this.#leave(group, member).then(() => reject(signal?.reason)));
      const member: Member<Item> = {
        item,
        settle(result) {
          forget();
          if (result.status === "fulfilled") resolve(result.value);
          else reject(result.reason);
        },
      };
      group.members.add(member);
      if (lane === "alone" || group.members.size === this.size) {
        this.#close(group);
        this.#markDue(group);
      }
    });
  }

  #newGroup(lane: Lane, key: unknown): Group<Item> {
    const group: Group<Item> = { lane, key, members: new Set() };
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
    for (const group of this.#due) {
      if (this.isBusy) return;
      this.#close(group);
      this.#due.delete(group);
      this.#running.add(group);
      const controller = new AbortController();
      group.call = { controller, ended: neutral.runInAsyncScope(() => this.#run(group, controller.signal)) };
    }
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
  async #leave(group: Group<Item>, member: Member<Item>): Promise<void> {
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
