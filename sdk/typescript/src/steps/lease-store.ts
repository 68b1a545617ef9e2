import { part, query } from "../api.js";
import { entrySubject, resultSubject } from "../codec.js";
import { type Encoding, encodeTask } from "../encode.js";
import { RowlockError } from "../errors.js";
import type { ApiTask } from "../info.js";
import type { Caller } from "../link.js";
import type { NewTask } from "../task.js";
import { checkSize } from "../values/size.js";
import type { StopCause } from "../worker/outcome.js";
import { decodeStored, type LeasedTask } from "../worker/running.js";
import type { Entry, JournalStore, Page, Write } from "./store.js";
import type { Holder, JournalWriter } from "./writer.js";

/** What the journals of a worker's tasks share. */
export interface JournalAccess {
  readonly link: Caller;
  readonly writer: JournalWriter;
  readonly encoding: Encoding;
  readonly refusePlain: boolean;
}

/** A lease, as its journal sees it. */
export interface JournalLease extends Holder {
  readonly given: LeasedTask;
  readonly stopped: StopCause | undefined;
  /** Stops the handler, because the server has refused the lease's token. */
  revoke(): Promise<void>;
}

/** A journal that is read and written through the API, under a lease's token. */
export class LeaseStore implements JournalStore {
  constructor(
    private readonly access: JournalAccess,
    private readonly lease: JournalLease,
  ) {}

  get page(): Page | null | undefined {
    return this.lease.given.journal;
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

  read(after: number): Promise<Page> {
    const { id, token } = this.lease.given;
    const path = `/journals/${part(id)}${query({ token, after })}`;
    return this.access.writer.read(path, this.lease).catch((e) => this.#fail(e));
  }

  async write({
    kind,
    name = "",
    value: plain,
    error,
    seconds,
    revision,
    changed,
    child,
    forget,
    cancel,
  }: Write): Promise<Entry | undefined> {
    const { id: task_id, token } = this.lease.given;
    let value: string | undefined;
    if (kind && plain?.length) {
      const encoded = this.access.encoding.codec.encode(entrySubject(kind, name), plain);
      const bytes = encoded instanceof Uint8Array ? encoded : await encoded;
      checkSize(bytes, `the value of ${kind} "${name}"`);
      value = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
    }
    const write = { task_id, token, kind, name, value, error, seconds, revision, child, forget, cancel };
    try {
      const entry = await this.access.writer.write(write, this.lease);
      // The server restarts the count when a loop finishes an iteration, so this may no longer be the last attempt.
      if (changed && forget?.length && Number(entry?.revision) === revision) this.lease.given.attempt = 1;
      return entry;
    } catch (e) {
      return this.#fail(e);
    }
  }

  async open(entry: Entry): Promise<Uint8Array> {
    const { kind, name, child_id = "" } = entry;
    const value = entry.value_omitted ? await this.#fetch(entry) : entry.value;
    if (!value) return new Uint8Array();
    const subject = kind === "child" ? resultSubject(child_id) : entrySubject(kind, name);
    const { encoding, refusePlain } = this.access;
    return decodeStored(encoding.codec, subject, value, `the value of ${kind} "${name}"`, refusePlain);
  }

  encodeChild(task: NewTask): Promise<object> {
    return encodeTask(this.access.encoding, task);
  }

  async #fetch({ kind, name, number, child_id = "" }: Entry): Promise<string | undefined> {
    if (kind === "child") {
      return (await this.access.link.call<{ task: ApiTask }>({ method: "GET", path: `/tasks/${part(child_id)}` })).task
        .result;
    }
    const entry = (await this.read(number - 1)).entries?.[0];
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
