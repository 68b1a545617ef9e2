import { contentOf } from "../values/json.js";
import { decodeRecorded } from "../values/recorded.js";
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
const KEEP = "to wait for a loser of first, pass { keep: true }";

/** The handle of an entry. */
export class EntryHandle {
  readonly kind: Entry["kind"];
  readonly name: string;
  readonly id: string;
  readonly #flow: Flow;
  #entry: Entry;
  readonly #decode: (bytes: Uint8Array) => unknown;

  constructor(flow: Flow, entry: Entry, decode: (bytes: Uint8Array) => unknown) {
    this.kind = entry.kind;
    this.name = entry.name;
    this.id = entry.child_id ?? "";
    this.#flow = flow;
    this.#entry = entry;
    this.#decode = decode;
  }

  result(): Promise<unknown> {
    return this.#flow.run(() => EntryHandle.resultOf(this));
  }

  /** Like `result`, within an operation. */
  static async resultOf(handle: EntryHandle): Promise<unknown> {
    return (await EntryHandle.#results(handle.#flow, [handle]))[0];
  }

  /** Waits for all handles, and returns their results or throws the first failure in the list. */
  static all(flow: Flow, list: readonly unknown[]): Promise<unknown[]> {
    return flow.run(() => EntryHandle.#results(flow, EntryHandle.#checked(flow, list)));
  }

  static async #results(flow: Flow, handles: EntryHandle[]): Promise<unknown[]> {
    const { journal } = flow;
    const entries = handles.map((h) => h.#entry);
    if (entries.some((e) => e.interrupted)) flow.cancel();
    const pending = entries.filter((e) => e.state === "pending");
    if (pending.length > 0) return flow.wait(pending, false);
    const failure = entries.find((e) => e.state !== "done");
    if (failure) {
      // No recorded work has followed a provisional failure, so it must not overtake the failures that work has followed.
      if (failure.provisional) await flow.passBarrier();
      journal.dependOn(failure);
      throw failureOf(failure);
    }
    for (const e of entries) journal.receive(e);
    const results: unknown[] = [];
    for (let from = 0; from < handles.length; from += MAX_READS) {
      const part = handles.slice(from, from + MAX_READS);
      results.push(
        ...(await Promise.all(part.map(async (h) => h.#decode(new Uint8Array(await journal.open(h.#entry)))))),
      );
    }
    return results;
  }

  /** Waits for the first handle, and records it. */
  static first(flow: Flow, name: string, list: readonly unknown[], keep: boolean): Promise<EntryHandle> {
    return flow.run(async () => {
      const { journal } = flow;
      const handles = EntryHandle.#checked(flow, list);
      // A race is recorded as a step if the worker has decided it, so the two kinds share their names.
      let race = journal.claim("step", name) ?? journal.get("race", name);
      if (race) journal.replay.reach(race);
      else race = await EntryHandle.#race(flow, name, handles, keep);
      if (race.interrupted) flow.cancel();
      if (race.state === "pending") return flow.wait([race], false);
      const value =
        race.kind === "race"
          ? contentOf(Buffer.from(race.value ?? "", "base64"))
          : decodeRecorded(await journal.open(race));
      const was = value as { kind?: string; name?: string } | null | undefined;
      const winner = handles.find((h) => h.kind === was?.kind && h.name === was.name);
      if (!winner) {
        const problem =
          race.state === "done" ? "has recorded a winner that is not among its handles" : `is ${race.state}`;
        throw new Permanent(`first(${JSON.stringify(name)}) ${problem}: rename it`);
      }
      // The handler acts on the winner even if it never asks for its result.
      journal.receive(winner.#entry);
      journal.dependOn(winner.#entry);
      return winner;
    });
  }

  /** Starts a race, and returns its entry. */
  static async #race(flow: Flow, name: string, handles: EntryHandle[], keep: boolean): Promise<Entry> {
    const { journal } = flow;
    const call = `first(${JSON.stringify(name)})`;
    const entries = handles.map((h) => h.#entry);
    if (entries.length === 0) throw new Permanent(`${call} needs at least one handle`);
    const live = entries.filter((e) => e.state !== "cancelled");
    if (live.length === 0 && entries.some((e) => e.interrupted)) flow.cancel();
    if (live.length === 0) throw new Permanent(`${call} has only cancelled handles: ${KEEP}`);
    if (!journal.hasRules || !live.every((e) => journal.has(e))) return decideLocally(flow, name, live, keep);
    const candidates = [...new Set(live.map((e) => e.number))];
    const result = await journal.apply({ kind: "race", name, candidates, keep });
    const updates = new Map(result.candidates?.map((e) => [e.number, e]));
    for (const h of handles) {
      const now = updates.get(h.#entry.number);
      if (!now || now.state === h.#entry.state) continue;
      h.#entry = { ...now, value_omitted: now.value_omitted || (!now.value && (now.value_bytes ?? 0) > 0) };
      journal.put(h.#entry);
    }
    return result.entry as Entry;
  }

  static #checked(flow: Flow, list: readonly unknown[]): EntryHandle[] {
    if (list.every((h): h is EntryHandle => h instanceof EntryHandle && h.#flow === flow)) return [...list];
    throw new Permanent("all and first take handles from steps.timer, steps.signal or steps.spawn of the same attempt");
  }
}

/** Decides a race from the attempt's copy of the journal, because the server cannot, and records it as a step. */
async function decideLocally(flow: Flow, name: string, entries: Entry[], keep: boolean): Promise<Entry> {
  const pending = entries.filter((e) => e.state === "pending");
  const ready = entries.filter((e) => e.state !== "pending");
  if (ready.length === 0) return flow.wait(pending, true);
  const winner = ready.reduce((a, b) => (finishTime(b) < finishTime(a) ? b : a));
  // The losers stay pending in this attempt, because one may have become ready before it was cancelled.
  const cancel = keep ? undefined : pending.map((e) => e.number);
  const value = flow.journal.encode("step", name, { kind: winner.kind, name: winner.name });
  await flow.journal.confirm();
  return { ...(await flow.journal.write({ kind: "step", name, value, cancel })), plain: value };
}

function failureOf({ kind, name, state, child_id = "", error }: Entry): Error {
  if (kind === "child") return new ChildFailed(name, child_id, error || state);
  if (state === "timed_out") return new SignalTimeout(name);
  return new Permanent(`${kind} ${JSON.stringify(name)} was cancelled: ${KEEP}`);
}

/** Returns a time that sorts as text. A Date would lose the nanoseconds. */
function finishTime({ finished_at }: Entry): string {
  const [seconds = "", fraction = ""] = (finished_at ?? "").replace("Z", "").split(".");
  return seconds + fraction.padEnd(9, "0");
}
