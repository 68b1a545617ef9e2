import { optionCheck } from "../unknown-options.js";
import { decodeRecorded } from "../values/recorded.js";
import { handled } from "./branches.js";
import type { Flow } from "./flow.js";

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
  const { journal } = flow;
  return flow.run(async () => {
    const entry = journal.claim("checkpoint", name);
    let revision = Number(entry?.revision ?? 0);
    let saved = revision;
    /** `repeats` is how many more saves may replay saves of earlier attempts. `held` is the value of the last such save. */
    let repeats = revision;
    let held: Uint8Array | undefined;
    let sent: Uint8Array | undefined = entry && new Uint8Array(await flow.order.during(journal.open(entry)));
    let current = decodeRecorded(sent ?? journal.encode("checkpoint", name, initial));
    const write = async (value: Uint8Array, forget?: string): Promise<void> => {
      // An unchanged value keeps its revision, so that it is not progress. The server cannot compare encrypted values.
      const own = isSame(sent, value) ? revision : ++revision;
      sent = value;
      await journal.save(name, value, own, forget);
      if (own >= saved) [saved, current] = [own, decodeRecorded(value)];
    };
    const save: Checkpoint<unknown>["save"] = async (next, options = {}) => {
      checkSave(options, console);
      const { forget } = options;
      const value = journal.encode("checkpoint", name, next);
      await flow.run(async () => {
        if (forget === undefined && !flow.hasStarted && (isSame(held, value) || repeats-- > 0)) {
          [held, current] = [value, decodeRecorded(value)];
          flow.heldSaves.set(name, () => isSame(sent, value) || write(value));
        } else {
          await flow.prepare();
          await write(value, forget);
          if (forget !== undefined) flow.failures.forget(forget);
        }
        journal.throwIfStopped();
      });
    };
    return {
      get value() {
        if (!held) repeats = 0;
        return current;
      },
      save: (next, options) => handled(save(next, options)),
    };
  });
}

function isSame(a: Uint8Array | undefined, b: Uint8Array): boolean {
  return a !== undefined && Buffer.compare(a, b) === 0;
}
