import { part } from "../api.js";
import { type ApiTask, storedResult } from "../api-task.js";
import { setImmediate } from "../clock.js";
import { sleep } from "../duration.js";
import { type ApiError, errorOf, RowlockError } from "../errors.js";
import type { Caller } from "../transport/caller.js";
import { backoff } from "../transport/retries.js";
import type { Page, Written } from "./store.js";

/** A lease, as its journal's requests see it. */
export interface Holder {
  /** Requests are retried while this is true. */
  readonly isHeld: boolean;
}

interface Queued {
  /** JSON. */
  text: string;
  holder: Holder;
  resolve(result: Written): void;
  reject(error: unknown): void;
}

interface WriteResponse {
  results?: (Written & { error?: ApiError | null })[];
}

/** The limits of one request. The size leaves room under the 1 MiB that nginx accepts by default. */
const MAX_WRITES = 1_000;
const MAX_BYTES = 512 << 10;
/** Writes accumulate while this many requests are in flight, which is what batches them. */
const MAX_IN_FLIGHT = 2;
/** A maintenance page may ask for hours. */
const LONGEST_REQUESTED_PAUSE = 5_000;

/** Sends the journal requests of a worker's tasks. Concurrent writes share a request; no timer delays them. */
export class JournalWriter {
  readonly #queue: Queued[] = [];
  #scheduled = false;
  #inFlight = 0;

  constructor(private readonly link: Caller) {}

  /** Sends a JournalWrite message. */
  write(write: object, holder: Holder): Promise<Written> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ text: JSON.stringify(write), holder, resolve, reject });
      this.#flushSoon();
    });
  }

  async read(path: string, holder: Holder): Promise<Page> {
    return (await this.#get<{ journal?: Page }>(path, holder)).journal ?? {};
  }

  /** Returns the result of a task in the history, in base64. */
  async result(id: string, holder: Holder): Promise<string | undefined> {
    const { task } = await this.#get<{ task: ApiTask }>(`/tasks/${part(id)}`, holder);
    if (!holder.isHeld) throw leaseLost();
    return storedResult(task);
  }

  async #get<T>(path: string, holder: Holder): Promise<T> {
    for (let failures = 1; ; failures++) {
      try {
        return await this.link.call<T>({ method: "GET", path, retryFor: 0 });
      } catch (e) {
        if (!(RowlockError.is(e) && isTransient(e))) throw e;
        await pause(e, failures);
        if (!holder.isHeld) throw leaseLost();
      }
    }
  }

  /** Flushes after this turn of the event loop, by when the handlers that its responses resumed have made their next writes. */
  #flushSoon(): void {
    if (this.#scheduled || this.#inFlight >= MAX_IN_FLIGHT) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      while (this.#queue.length > 0 && this.#inFlight < MAX_IN_FLIGHT) void this.#fly(this.#take());
    });
  }

  #take(): Queued[] {
    let count = 0;
    let bytes = 0;
    for (const { text } of this.#queue) {
      bytes += text.length;
      if (count === MAX_WRITES || (count > 0 && bytes > MAX_BYTES)) break;
      count++;
    }
    return this.#queue.splice(0, count);
  }

  async #fly(batch: Queued[]): Promise<void> {
    this.#inFlight++;
    await this.#deliver(batch);
    this.#inFlight--;
    if (this.#queue.length > 0) this.#flushSoon();
  }

  /** Settles every write of a batch. */
  async #deliver(all: Queued[]): Promise<void> {
    for (let batch = all, failures = 1; batch.length > 0; failures++) {
      try {
        const { repeat, error } = await this.#send(batch);
        if (!error) return;
        batch = repeat;
        throw error;
      } catch (e) {
        if (RowlockError.is(e) && isTransient(e)) {
          await pause(e, failures);
          // Writes that are still queued wait for the same servers.
          this.#queue.push(...held(this.#queue.splice(0)));
          batch = held(batch);
        } else if (batch.length > 1 && RowlockError.is(e, "invalid")) {
          // The request is too large for a proxy, or one write is malformed.
          await this.#deliver(batch.slice(0, batch.length >> 1));
          return this.#deliver(batch.slice(batch.length >> 1));
        } else {
          for (const w of batch) w.reject(e);
          return;
        }
      }
    }
  }

  /** Returns the writes that the server could not apply yet, with the reason. */
  async #send(batch: Queued[]): Promise<{ repeat: Queued[]; error: RowlockError | undefined }> {
    const text = `{"writes":[${batch.map((w) => w.text).join()}]}`;
    // The link makes one attempt and fails over, because only the leases can tell how long to retry.
    const call = { method: "POST", path: "/journals:write", text, once: true, retryFor: 0 } as const;
    const { results } = await this.link.call<WriteResponse>(call);
    if (results?.length !== batch.length) {
      throw new RowlockError("unknown_outcome", "the response does not have a result for each write");
    }
    const repeat: Queued[] = [];
    let reason: RowlockError | undefined;
    results.forEach((result, i) => {
      const w = batch[i] as Queued;
      const refusal = result.error?.code ? errorOf(result.error) : undefined;
      if (!refusal) w.resolve(result);
      else if (refusal.code !== "unavailable") w.reject(refusal);
      else {
        repeat.push(w);
        reason = refusal;
      }
    });
    return { repeat, error: reason };
  }
}

/** Rejects the writes whose leases are gone, and returns the others. */
function held(writes: Queued[]): Queued[] {
  return writes.filter((w) => w.holder.isHeld || void w.reject(leaseLost()));
}

export function leaseLost(): RowlockError {
  return new RowlockError("stale_lease", "the lease is lost");
}

/** Reports whether a request is repeated after an error. */
function isTransient(e: RowlockError): boolean {
  return e.code === "unavailable" || e.code === "unknown_outcome" || e.code === "overloaded";
}

/** Waits before a request is repeated. */
export function pause({ retryAfter = 0 }: RowlockError, failures: number): Promise<void> {
  return sleep(Math.max(backoff(failures), Math.min(retryAfter, LONGEST_REQUESTED_PAUSE)));
}
