import { Permanent } from "../worker/outcome.js";
import { ChildFailed, SignalTimeout } from "./errors.js";
import type { Flow } from "./flow.js";
import type { Entry } from "./store.js";

/** A timer, signal or child that a handler can wait for. */
export interface Handle<Result = unknown, Kind extends "sleep" | "signal" | "child" = "sleep" | "signal" | "child"> {
  readonly kind: Kind;
  readonly name: string;
  /** Waits until it is ready. */
  result(): Promise<Result>;
}

/** A child task. Its `result` throws `ChildFailed` if the child does not complete. */
export interface Child<Result = unknown> extends Handle<Result, "child"> {
  /** The child's task ID; empty if its unique key was taken. */
  readonly id: string;
}

/** Handles, or the promises that `timer`, `signal` and `spawn` return. */
export type Handles = readonly (Handle | PromiseLike<Handle>)[];

/** The results of a list of handles. */
export type Results<List extends Handles> = {
  -readonly [I in keyof List]: Awaited<List[I]> extends Handle<infer Result> ? Result : never;
};

/** How many values of one `all` are fetched at once. */
const MAX_READS = 32;

/** The handle of an entry. */
export class EntryHandle {
  readonly kind: Entry["kind"];
  readonly name: string;
  readonly id: string;
  readonly #flow: Flow;
  readonly #entry: Entry;
  readonly #decode: (bytes: Uint8Array) => unknown;

  constructor(flow: Flow, entry: Entry, decode: (bytes: Uint8Array) => unknown) {
    this.kind = entry.kind;
    this.name = entry.name;
    this.id = entry.child_id ?? "";
    this.#flow = flow;
    this.#entry = entry;
    this.#decode = decode;
  }

  async result(): Promise<unknown> {
    return (await EntryHandle.all(this.#flow, [this]))[0];
  }

  /** Waits for all handles, and returns their results or throws the first failure in the list. */
  static all(flow: Flow, list: readonly unknown[]): Promise<unknown[]> {
    return flow.run(async () => {
      const handles = EntryHandle.#checked(flow, list);
      const pending = handles.map((h) => h.#entry).filter((e) => e.state === "pending");
      if (pending.length > 0) return flow.wait(pending, false);
      for (const h of handles) if (h.#entry.state !== "done") throw failureOf(h.#entry);
      const results: unknown[] = [];
      for (let from = 0; from < handles.length; from += MAX_READS) {
        const part = handles.slice(from, from + MAX_READS);
        results.push(...(await Promise.all(part.map(async (h) => h.#decode(await flow.journal.open(h.#entry))))));
      }
      return results;
    });
  }

  /** Waits for the first handle, and records it as a step. */
  static first(flow: Flow, name: string, list: readonly unknown[], keep: boolean): Promise<EntryHandle> {
    return flow.run(async () => {
      const { journal } = flow;
      const handles = EntryHandle.#checked(flow, list);
      const recorded = journal.claim("step", name);
      if (handles.length === 0) throw new Permanent(`first(${JSON.stringify(name)}) needs at least one handle`);
      if (recorded) {
        const was = (await journal.value(recorded)) as { kind?: string; name?: string } | null | undefined;
        const winner = handles.find((h) => h.kind === was?.kind && h.name === was.name);
        if (winner) return winner;
        throw new Permanent(
          `first(${JSON.stringify(name)}) has recorded a winner that is not among its handles: rename it`,
        );
      }
      const pending = handles.map((h) => h.#entry).filter((e) => e.state === "pending");
      const ready = handles.filter((h) => h.#entry.state !== "pending");
      if (ready.length === 0) return flow.wait(pending, true);
      const winner = ready.reduce((a, b) => (finishTime(b.#entry) < finishTime(a.#entry) ? b : a));
      // The losers stay pending in this attempt, because one may have become ready before it was cancelled.
      const cancel = keep ? undefined : pending.map((e) => e.number);
      const value = journal.encode("step", name, { kind: winner.kind, name: winner.name });
      await journal.write({ kind: "step", name, value, cancel });
      return winner;
    });
  }

  static #checked(flow: Flow, list: readonly unknown[]): EntryHandle[] {
    if (list.every((h): h is EntryHandle => h instanceof EntryHandle && h.#flow === flow)) return [...list];
    throw new Permanent("all and first take handles from steps.timer, steps.signal or steps.spawn of the same attempt");
  }
}

function failureOf({ kind, name, state, child_id = "", error }: Entry): Error {
  if (kind === "child") return new ChildFailed(name, child_id, error || state);
  if (state === "timed_out") return new SignalTimeout(name);
  return new Permanent(
    `${kind} ${JSON.stringify(name)} was cancelled: to wait for a loser of first, pass { keep: true }`,
  );
}

/** Returns a time that sorts as text. A Date would lose the nanoseconds. */
function finishTime({ finished_at }: Entry): string {
  const [seconds = "", fraction = ""] = (finished_at ?? "").replace("Z", "").split(".");
  return seconds + fraction.padEnd(9, "0");
}
