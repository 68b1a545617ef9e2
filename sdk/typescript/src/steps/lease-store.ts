import { part, query } from "../api.js";
import { entrySubject, valueSubject } from "../codec.js";
import { type Encoding, encodeTask } from "../encode.js";
import { isOverload, RowlockError } from "../errors.js";
import type { NewTask } from "../task.js";
import { checkSize } from "../values/size.js";
import type { StopCause } from "../worker/outcome.js";
import { decodeStored, type LeasedTask } from "../worker/running.js";
import type { JournalCache } from "./cache.js";
import {
  DEPLOYS_LEVEL,
  type Entry,
  type JournalStore,
  MAX_DETAIL,
  type Page,
  RULES_LEVEL,
  RUN_LEVEL,
  type Terms,
  type Write,
  type Written,
} from "./store.js";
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
  /** Whether the attempt has restarted the count of the task's attempts. */
  hasProgressed: boolean;
  /** `attempts_left` as the results of writes have changed it. */
  attemptsLeft?: number | undefined;
  /** Whether the attempt has called the function of a step. */
  hasStartedStep?: boolean;
  /** Stops the handler, because the server has refused the lease's token. */
  revoke(): Promise<void>;
}

/** Reports whether a failure makes the task a dead letter. Below feature level 10, it is an estimate. */
export function isLastAttempt(lease: JournalLease): boolean {
  const left = lease.attemptsLeft ?? lease.given.attempts_left;
  if (left) return left === 1;
  const { attempt = 0, max_attempts = 0, worker_deaths = 0, journal } = lease.given;
  // Worker deaths do not count. If the task has a journal, the server may already have added them to the limit.
  const counted = journal ? attempt : attempt - worker_deaths;
  return (lease.hasProgressed ? 1 : counted) >= max_attempts;
}

/** A journal that is read and written through the API, under a lease's token. */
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

  warn(key: string, message: string): void {
    const { kind } = this.lease.given;
    this.access.encoding.warn(`${kind} ${key}`, `in a task of kind ${JSON.stringify(kind)}, ${message}`);
  }

  get stopped(): StopCause | undefined {
    return this.lease.stopped;
  }

  get isLastAttempt(): boolean {
    return isLastAttempt(this.lease);
  }

  load(): Promise<Page> {
    return this.access.cache.read(this.lease.given.id, (after, since) => this.#read(after, since));
  }

  noteStep(): void {
    this.lease.hasStartedStep = true;
  }

  async write(write: Write): Promise<Written> {
    const { lease } = this;
    // A write has a value or an error, but not both.
    const plain = write.value ?? write.error_detail;
    const encoded = plain?.length
      ? this.access.encoding.codec.encode(entrySubject(write.kind ?? "", write.name ?? ""), plain)
      : undefined;
    const message = this.#message(
      write,
      encoded === undefined || encoded instanceof Uint8Array ? encoded : await encoded,
    );
    for (let failures = 1; ; failures++) {
      try {
        const result = await this.access.writer.write(message, lease);
        if (write.isProgress && !result.existing) lease.hasProgressed = true;
        else if (write.undoesProgress) lease.hasProgressed = false;
        // Responses arrive in any order, but only `forget` can lower the count.
        const least = write.forget?.length ? 0 : (lease.attemptsLeft ?? 0);
        if (result.attempts_left) lease.attemptsLeft = Math.max(result.attempts_left, least);
        return result;
      } catch (e) {
        // The step has run, so giving up would repeat its effect.
        if (write.kind !== "step" || write.interrupt || !RowlockError.is(e) || !isOverload(e)) return this.#fail(e);
        await pause(e, failures);
        if (!lease.isHeld) return this.#fail(leaseLost());
      }
    }
  }

  async open(entry: Entry): Promise<Uint8Array> {
    const value = entry.value_omitted ? await this.#fetch(entry) : entry.value;
    if (!value) return new Uint8Array();
    const { encoding, refusePlain } = this.access;
    const what = `the value of ${entry.kind} "${entry.name}"`;
    return decodeStored(encoding.codec, valueSubject(entry), value, what, refusePlain);
  }

  encodeChild(task: NewTask): Promise<object> {
    return encodeTask(this.access.encoding, task);
  }

  /** Converts a write to the API's form, without the fields that the cluster's feature level lacks. */
  #message(write: Write, encoded: Uint8Array | undefined): object {
    const { id: task_id, token, feature_level = 0 } = this.lease.given;
    const { kind, name = "", error, seconds, revision, save_number, child, forget, cancel, ...rest } = write;
    const { value: plain, error_detail: _, isProgress: _p, undoesProgress: _u, run, stopped, backoff, ...rules } = rest;
    if (encoded && plain) checkSize(encoded, `the value of ${kind} "${name}"`);
    const value = encoded && plain && base64(encoded);
    const message = { task_id, token, kind, name, value, error, seconds, revision, child, forget, cancel };
    if (feature_level < RULES_LEVEL) return message;
    const error_detail = encoded && !plain && encoded.length <= MAX_DETAIL ? base64(encoded) : undefined;
    Object.assign(message, rules, { confirms_failures: true, error_detail });
    if (feature_level >= DEPLOYS_LEVEL) Object.assign(message, { backoff, save_number });
    return feature_level < RUN_LEVEL ? message : Object.assign(message, run && { run }, stopped && { stopped });
  }

  #read(after: number, since?: string): Promise<Page> {
    const { id, token } = this.lease.given;
    const path = `/journals/${part(id)}${query({ token, after, since })}`;
    return this.access.writer.read(path, this.lease).catch((e) => this.#fail(e));
  }

  async #fetch({ kind, name, number, child_id = "" }: Entry): Promise<string | undefined> {
    if (kind === "child") return this.access.writer.result(child_id, this.lease);
    const entry = (await this.#read(number - 1)).entries?.[0];
    if (entry?.number === number && !entry.value_omitted) return entry.value;
    throw new RowlockError("state", `the journal no longer has the value of ${kind} "${name}"`);
  }

  async #fail(e: unknown): Promise<never> {
    const gone = RowlockError.is(e, "not_found") && e.reason === "not_found";
    if (!gone && !RowlockError.is(e, "stale_lease")) throw e;
    await this.lease.revoke();
    throw new RowlockError("stale_lease", "the lease is lost", { cause: e });
  }
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}
