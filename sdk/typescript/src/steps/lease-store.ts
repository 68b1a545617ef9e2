// The journal of a leased task, which is read and written through the API under the lease's token.
//
// The steps of an attempt see only a `JournalStore` (store.ts). `LeaseStore` implements it with the parts that all
// tasks of a worker share: the codec, the cache of journals (cache.ts), and the writer of requests (writer.ts).
//
// The results of writes can change how many attempts the task has left. The store records that in the lease, where
// `isLastAttempt` reads it. If the server refuses the token or no longer has the task, the store revokes the lease,
// which stops the handler.

import { part, query } from "../api.js";
import { entrySubject, valueSubject } from "../codec.js";
import { type Encoding, encodeTask } from "../enqueue/encode.js";
import { isOverload, RowlockError } from "../errors.js";
import type { NewTask } from "../task.js";
import { hasKeys } from "../values/secrecy.js";
import { checkSize } from "../values/size.js";
import type { StopCause } from "../worker/errors.js";
import { decodeStored, type LeasedTask, leaseHasLevel } from "../worker/leased-task.js";
import type { JournalCache } from "./cache.js";
import { type Entry, type JournalStore, MAX_DETAIL, type Page, type Terms, type Write, type Written } from "./store.js";
import { type Holder, type JournalWriter, leaseLost, pause } from "./writer.js";

/** What the journals of a worker's tasks share. */
export interface JournalAccess {
  readonly writer: JournalWriter;
  readonly cache: JournalCache;
  readonly encoding: Encoding;
  readonly refusePlain: boolean;
}

/** A lease, as its journal sees it. */
export interface JournalLease extends Holder {
  readonly given: LeasedTask;
  readonly stopped: StopCause | undefined;
  /** When the attempt times out, by `performance.now`, or Infinity. */
  readonly deadline: number;
  /** `attempts_left` as the results of writes have changed it. */
  attemptsLeft?: number | undefined;
  /** Whether the attempt has called the function of a step. */
  hasStartedStep?: boolean;
  /** Stops the handler, because the server has refused the lease's token. */
  revoke(): Promise<void>;
}

/** Reports whether a failure makes the task a dead letter. */
export function isLastAttempt(lease: JournalLease): boolean {
  return (lease.attemptsLeft ?? lease.given.attempts_left) === 1;
}

/** The journal of one lease. `JournalStore` documents its public members. */
export class LeaseStore implements JournalStore {
  constructor(
    private readonly access: JournalAccess,
    private readonly lease: JournalLease,
  ) {}

  get terms(): Terms {
    return this.lease.given;
  }

  get deadline(): number {
    return this.lease.deadline;
  }

  get strictValues(): boolean | undefined {
    return this.access.encoding.strictValues;
  }

  get stopped(): StopCause | undefined {
    return this.lease.stopped;
  }

  get isLastAttempt(): boolean {
    return isLastAttempt(this.lease);
  }

  warn(key: string, message: string, disclosed?: string): void {
    const { kind } = this.lease.given;
    const where = `in a task of kind ${JSON.stringify(kind)}`;
    this.access.encoding.warn(`${kind} ${key}`, `${where}, ${message}`, disclosed && `${where}, ${disclosed}`);
  }

  load(): Promise<Page> {
    return this.access.cache.read(this.lease.given.id, (after, since) => this.#readPage(after, since));
  }

  noteStep(): void {
    this.lease.hasStartedStep = true;
  }

  async write(write: Write): Promise<Written> {
    if (write.disclosed && (await hasKeys(this.access.encoding.codec, this.lease.given.id)))
      write = { ...write, error: write.disclosed };
    const output = this.#encode(write);
    // Only a promise is awaited, so that a synchronous codec does not delay the write.
    const encoded = output === undefined || output instanceof Uint8Array ? output : await output;
    const message = apiWrite(this.lease.given, write, encoded);

    for (let failures = 1; ; failures++) {
      try {
        const result = await this.access.writer.write(message, this.lease);
        this.#countAttempts(write, result);
        return result;
      } catch (error) {
        // The step has run, so giving up would repeat its effect.
        const mustRetry = write.kind === "step" && !write.interrupt;
        if (!mustRetry || !RowlockError.is(error) || !isOverload(error)) return this.#fail(error);

        await pause(error, failures);
        if (!this.lease.isHeld) return this.#fail(leaseLost());
      }
    }
  }

  async open(entry: Entry): Promise<Uint8Array> {
    const value = entry.value_omitted ? await this.#fetchOmitted(entry) : entry.value;
    if (!value) return new Uint8Array();

    const { encoding, refusePlain } = this.access;
    const what = `the value of ${entry.kind} "${entry.name}"`;
    return decodeStored({ codec: encoding.codec, refusePlain }, { subject: valueSubject(entry), base64: value, what });
  }

  encodeChild(task: NewTask): Promise<object> {
    const hasLevel = (level: number): boolean => leaseHasLevel(this.lease.given, level);
    return encodeTask({ ...this.access.encoding, hasLevel }, task);
  }

  /** Passes the value or the error detail of a write through the codec. A write never has both. */
  #encode(write: Write): Uint8Array | Promise<Uint8Array> | undefined {
    const plain = write.value ?? write.error_detail;
    if (!plain?.length) return undefined;

    const subject = entrySubject(write.kind ?? "", write.name ?? "");
    return this.access.encoding.codec.encode(subject, plain);
  }

  /** Records in the lease how a write has changed the count of the task's attempts. */
  #countAttempts(write: Write, result: Written): void {
    const { lease } = this;
    // Responses arrive in any order, but only `forget` can lower the count.
    const least = write.forget?.length ? 0 : (lease.attemptsLeft ?? 0);
    if (result.attempts_left) lease.attemptsLeft = Math.max(result.attempts_left, least);
  }

  /** Reads the page of the journal that follows the entry with the number `after`. */
  #readPage(after: number, since?: string): Promise<Page> {
    const { id, token } = this.lease.given;
    const path = `/journals/${part(id)}${query({ token, after, since })}`;
    return this.access.writer.read(path, this.lease).catch((error) => this.#fail(error));
  }

  /** Returns, in base64, a value that the server has omitted from an entry. That of a child is its task's result. */
  async #fetchOmitted({ kind, name, number, child_id = "" }: Entry): Promise<string | undefined> {
    if (kind === "child") return this.access.writer.result(child_id, this.lease);

    const page = await this.#readPage(number - 1);
    const entry = page.entries?.[0];
    if (entry?.number === number && !entry.value_omitted) return entry.value;
    throw new RowlockError("state", `the journal no longer has the value of ${kind} "${name}"`);
  }

  /** Throws the error of a request. If it shows that the lease is lost, revokes the lease and throws `stale_lease`. */
  async #fail(error: unknown): Promise<never> {
    const isTaskGone = RowlockError.is(error, "not_found") && error.reason === "not_found";
    if (!isTaskGone && !RowlockError.is(error, "stale_lease")) throw error;

    await this.lease.revoke();
    throw new RowlockError("stale_lease", "the lease is lost", { cause: error });
  }
}

/** Converts a write to the API's form. `encoded` is the write's value or error detail after the codec. */
function apiWrite(task: LeasedTask, write: Write, encoded: Uint8Array | undefined): object {
  const { id: task_id, token } = task;
  const { kind, name = "" } = write;

  let value: string | undefined;
  let error_detail: string | undefined;
  if (encoded && write.value) {
    checkSize(encoded, `the value of ${kind} "${name}"`);
    value = base64(encoded);
  } else if (encoded && encoded.length <= MAX_DETAIL) {
    error_detail = base64(encoded);
  }

  return { ...write, disclosed: undefined, task_id, token, name, value, error_detail, confirms_failures: true };
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}
