import { optionCheck } from "../unknown-options.js";
import { decodeRecorded } from "../values/recorded.js";
import { handled } from "./branches.js";
import type { Flow } from "./flow.js";
import type { Replay } from "./replay.js";
import type { Entry } from "./store.js";

/** A value that a handler can overwrite, such as the position of a long loop. */
export interface Checkpoint<T> {
  /** The last value that was saved, or the initial one. */
  readonly value: T;
  /**
   * Resolves when the value is durable. If the handler has been told to stop, it saves the value and then throws `Stopped`. A replay
   * that has not read `value` does not write the saves of earlier attempts again.
   *
   * `forget` removes the entries whose names start with a prefix, so that an endless loop stays within the journal's limits and can reuse
   * the names. It keeps this checkpoint, and signals that this attempt has not waited for.
   */
  save(value: T, options?: { forget?: string | undefined }): Promise<void>;
}

const checkSave = optionCheck("save", { forget: true });

/** Loads a checkpoint. */
export function checkpoint(flow: Flow, name: string, initial: unknown): Promise<Checkpoint<unknown>> {
  const { journal, heldSaves } = flow;
  return flow.run(async () => {
    const entry = journal.claim("checkpoint", name);
    let revision = Number(entry?.revision ?? 0);
    let saved = revision;
    let sent: Uint8Array | undefined = entry && new Uint8Array(await flow.order.during(journal.open(entry)));
    let current = decodeRecorded(sent ?? journal.encode("checkpoint", name, initial));
    /** Undefined once every save is known to be new. */
    let replayed = entry && sent && new ReplayedSaves(flow.replay, entry, sent);
    const write = async (value: Uint8Array, forget?: string): Promise<void> => {
      // An unchanged value keeps its revision, so that it is not progress. The server cannot compare encrypted values.
      const own = isSame(sent, value) ? revision : ++revision;
      [sent, replayed] = [value, undefined];
      await journal.save(name, value, own, forget);
      if (own >= saved) [saved, current] = [own, decodeRecorded(value)];
    };
    const hold = (value: Uint8Array, saves: ReplayedSaves): void => {
      current = decodeRecorded(value);
      if (!isSame(sent, value))
        heldSaves.set(name, { hasCaughtUp: () => saves.hasCaughtUp, write: () => write(value) });
    };
    const save: Checkpoint<unknown>["save"] = async (next, options = {}) => {
      checkSave(options, console);
      const { forget } = options;
      const value = journal.encode("checkpoint", name, next);
      await flow.run(async () => {
        heldSaves.delete(name);
        if (entry && !journal.has(entry)) replayed = undefined; // another checkpoint has forgotten it
        replayed?.add(value);
        if (replayed && forget === undefined && !replayed.isNew(flow.hasStarted)) hold(value, replayed);
        else {
          replayed = undefined;
          await flow.prepare();
          await write(value, forget);
        }
        if (forget !== undefined) {
          flow.failures.forget(forget);
          for (const other of heldSaves.keys()) if (other.startsWith(forget)) heldSaves.delete(other);
        }
        journal.throwIfStopped();
      });
    };
    return {
      get value() {
        if (entry && replayed?.changes === 0) {
          flow.replay.resumeFrom(entry);
          replayed = undefined;
        }
        return current;
      },
      save: (next, options) => handled(save(next, options)),
    };
  });
}

/** Tells the saves of a stored checkpoint that repeat those of earlier attempts from new ones. All SDKs use this rule. */
class ReplayedSaves {
  /** How many saves of this attempt have differed from the one before. */
  changes = 0;
  #last: Uint8Array | undefined;
  #hasSavedStored = false;
  readonly #revision: number;
  readonly #next: Entry | undefined;

  constructor(
    private readonly replay: Replay,
    entry: Entry,
    private readonly stored: Uint8Array,
  ) {
    this.#revision = Number(entry.revision ?? 0);
    this.#next = replay.after(entry);
  }

  add(value: Uint8Array): void {
    if (!isSame(this.#last, value)) this.changes++;
    this.#last = value;
    this.#hasSavedStored ||= isSame(this.stored, value);
  }

  /** Whether the replay has passed the stored save. A deploy can falsify any one of the three signs, so two decide. */
  get hasCaughtUp(): boolean {
    if (this.#revision <= 1) return true; // there is no older value
    const signs = [
      this.#hasSavedStored,
      this.changes >= this.#revision || this.replay.isResumed,
      !this.#next || this.replay.hasPassed(this.#next),
    ];
    return signs.filter(Boolean).length >= 2;
  }

  /** Reports whether the last save is known to be new. */
  isNew(hasStartedWork: boolean): boolean {
    return this.hasCaughtUp && (hasStartedWork || this.changes > this.#revision);
  }
}

function isSame(a: Uint8Array | undefined, b: Uint8Array): boolean {
  return a !== undefined && Buffer.compare(a, b) === 0;
}
