import { RowlockError } from "../errors.js";
import { decodeRecorded, encodeRecorded } from "../values/recorded.js";
import { Permanent, Stopped } from "../worker/outcome.js";
import type { Entry, JournalStore, Page, StepKind, Write } from "./store.js";

export const MAX_NAME = 256;
const NAME = /^[^\p{Cc}\p{Cs}]+$/u;
const EMPTY = new Uint8Array();

/** A value that only another worker can decrypt. The handler never sees this error. */
export class MissingKey extends Error {}

/** An attempt's copy of its task's journal, with the names that it has used. */
export class Journal {
  /** By `keyOf`. */
  readonly #entries = new Map<string, Entry>();
  readonly #used = new Set<string>();
  #problem: { error: unknown } | undefined;
  #last = 0;
  #more = false;
  #loading: Promise<void> | undefined;

  constructor(readonly store: JournalStore) {
    if (store.page) this.#add(store.page);
  }

  get isLoaded(): boolean {
    return !this.#more;
  }

  /** The first error that `abort` has thrown. */
  get problem(): { error: unknown } | undefined {
    return this.#problem;
  }

  /**
   * Throws an error that a later attempt could not replay, such as a refused write or an interruption. It ends the attempt even if the
   * handler catches it, because the handler would otherwise skip work that is not done.
   */
  abort(error: unknown): never {
    this.#problem ??= { error };
    throw error;
  }

  /** Reads the pages that did not come with the lease. */
  load(): Promise<void> {
    const read = async (): Promise<void> => {
      while (this.#more) this.#add(await this.store.read(this.#last).catch((e) => this.#raise(e)));
    };
    this.#loading ??= read().finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  get(kind: StepKind, name: string): Entry | undefined {
    return this.#entries.get(keyOf(kind, name));
  }

  /** Marks a name as used by this attempt, and returns its entry if it has one. */
  claim(kind: StepKind, name: string): Entry | undefined {
    if (typeof name !== "string" || !NAME.test(name) || Buffer.byteLength(name) > MAX_NAME) {
      const shown = typeof name === "string" ? JSON.stringify(name.slice(0, 40)) : `of type ${typeof name}`;
      this.abort(
        new Permanent(`the ${kind} name ${shown} is invalid: use 1 to ${MAX_NAME} bytes without control characters`),
      );
    }
    const key = keyOf(kind, name);
    if (this.#used.has(key)) {
      const advice = "in a loop, include the loop variable in the name";
      this.abort(new Permanent(`the ${kind} name ${JSON.stringify(name)} is used twice in one attempt: ${advice}`));
    }
    this.#used.add(key);
    return this.#entries.get(key);
  }

  /** Allows a name to be used again, because its operation failed. */
  release(kind: StepKind, name: string): void {
    this.#used.delete(keyOf(kind, name));
  }

  /** Writes an entry, and removes others in the same write. */
  async write(write: Write, forget?: Entry[]): Promise<Entry> {
    write.forget = forget?.map((e) => e.number);
    let entry: Entry | undefined;
    try {
      entry = await this.store.write(write);
    } catch (e) {
      this.#raise(e);
    }
    for (const e of forget ?? []) this.#entries.delete(keyOf(e.kind, e.name));
    if (entry) this.#entries.set(keyOf(entry.kind, entry.name), entry);
    return entry as Entry;
  }

  /** Saves a checkpoint and forgets the entries with a prefix, except signals that this attempt has not waited for. */
  async save(name: string, value: Uint8Array, revision: number, prefix: string | undefined): Promise<void> {
    const changed = revision > Number(this.get("checkpoint", name)?.revision ?? 0);
    const write: Write = { kind: "checkpoint", name, value, revision, changed };
    if (prefix === undefined) return void (await this.write(write));
    const own = keyOf("checkpoint", name);
    const forget: Entry[] = [];
    const names: string[] = [];
    for (const [key, e] of this.#entries) {
      if (key === own || !e.name.startsWith(prefix) || (e.kind === "signal" && !this.#used.has(key))) continue;
      forget.push(e);
      names.push(key);
    }
    // A checkpoint that was never saved has no entry.
    for (const key of this.#used) if (key !== own && key.startsWith(keyOf("checkpoint", prefix))) names.push(key);
    await this.write(write, forget);
    for (const key of names) this.#used.delete(key);
  }

  /** Returns the bytes of an entry's value. */
  async open(entry: Entry): Promise<Uint8Array> {
    if (!entry.value && !entry.value_omitted) return EMPTY;
    try {
      return await this.store.open(entry);
    } catch (e) {
      this.#raise(e);
    }
  }

  /** Returns the value of a step or checkpoint. */
  async value(entry: Entry): Promise<unknown> {
    return decodeRecorded(await this.open(entry));
  }

  /** Encodes the value of a step or checkpoint. Errors are permanent, because a retry would repeat the work in vain. */
  encode(kind: StepKind, name: string, value: unknown): Uint8Array {
    try {
      return encodeRecorded(value, `the value of ${kind} "${name}"`, this.store);
    } catch (e) {
      this.abort(new Permanent(e));
    }
  }

  throwIfStopped(): void {
    const { stopped } = this.store;
    if (stopped) this.abort(new Stopped(stopped));
  }

  #add({ entries = [], more = false }: Page): void {
    for (const e of entries) this.#entries.set(keyOf(e.kind, e.name), e);
    this.#last = entries.at(-1)?.number ?? this.#last;
    this.#more = more;
  }

  /** Converts an error of the store to what the handler receives. */
  #raise(e: unknown): never {
    if (!RowlockError.is(e)) this.abort(e);
    if (e.code === "stale_lease") this.abort(new Stopped(this.store.stopped ?? "lease_lost"));
    if (e.reason === "missing_key" || e.reason === "later_format") throw new MissingKey(e.message);
    const denied = e.code === "denied" && e.reason !== "unauthenticated";
    this.abort(denied || e.code === "invalid" || e.reason === "journal_full" ? new Permanent(e) : e);
  }
}

function keyOf(kind: StepKind, name: string): string {
  return `${kind}:${name}`;
}
