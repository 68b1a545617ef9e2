import { createHash } from "node:crypto";
import type { CallOptions } from "./call.js";
import { performance, setImmediate } from "./clock.js";
import type { Receipt } from "./errors.js";
import { type ApiError, errorOf, RowlockError } from "./errors.js";
import { ProxyLimitError } from "./failures.js";
import { withoutLeases } from "./lease.js";
import { type Caller, callersToken } from "./link.js";
import { type Bounds, Numbering } from "./numbering.js";
import { onAbort } from "./signals.js";

// A retry under the same request ID must be divided in the same way, so these limits cannot change.
const MAX_TASKS = 1_000;
const MAX_BYTES = 2 << 20;
const MAX_REQUEST_ID = 64;

interface Waiting {
  /** JSON. */
  task: string;
  queuedAt: number;
  resolve: (receipt: Receipt) => void;
  reject: (error: RowlockError) => void;
}

/** The tasks of one request. */
interface Chunk {
  tasks: string[];
  requestId: string | undefined;
  /** Each task is from a different call. */
  merged?: boolean;
}

interface Delivery {
  /** One for each task. */
  receipts: Receipt[];
  /** Set if the servers accepted no request. */
  failure: RowlockError | undefined;
}

interface EnqueueResponse {
  results?: { task_id: string; existing: boolean; error: ApiError | null }[];
}

/**
 * Producer sends tasks. Tasks that are enqueued with the same token while requests are in flight share the next request; no timer delays
 * them. The servers apply each request once, however often it is sent.
 */
export class Producer {
  /** The unsent tasks by the result of the token function, which is undefined if the client has none. */
  readonly #queues = new Map<string | undefined, Waiting[]>();
  #scheduled = false;
  #inFlight = 0;
  /** Lowered when a proxy rejects a request. */
  #maxBytes = MAX_BYTES;
  /** When the first request of the current outage was sent. */
  #failingSince: number | undefined;
  readonly #numbering: Numbering;

  constructor(
    private readonly link: Caller,
    private readonly maxInFlight: number,
  ) {
    this.#numbering = new Numbering(link);
  }

  /** Enqueues one task. */
  one(task: object, { signal, requestId }: CallOptions): Promise<Receipt> {
    const text = JSON.stringify(task);
    if (requestId !== undefined) {
      return this.many([text], { signal, requestId }).then(([receipt]) => {
        if (receipt?.error) throw receipt.error;
        return receipt as Receipt;
      });
    }
    if (typeof this.link.connection.token === "function") return this.#withCallersToken(text, signal);
    return this.#share(text, undefined, signal);
  }

  /** Enqueues a task in a shared request. The link cannot renew the token of such a request, so each caller does that for itself. */
  async #withCallersToken(task: string, signal: AbortSignal | undefined): Promise<Receipt> {
    const token = await this.#token(signal);
    try {
      return await this.#share(task, token, signal);
    } catch (e) {
      if (!RowlockError.is(e, "denied") || e.reason !== "unauthenticated") throw e;
      const renewed = await this.#token(signal).catch(() => token);
      if (renewed === token) throw e;
      return this.#share(task, renewed, signal);
    }
  }

  /** Returns the result of the token function, unless the call is aborted first. */
  #token(signal: AbortSignal | undefined): Promise<string | undefined> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(abortedBeforeSending(signal.reason));
      const forget = onAbort(signal, () => reject(abortedBeforeSending(signal?.reason)));
      callersToken(this.link.connection).then(resolve, reject).finally(forget);
    });
  }

  /** Queues a task for the next request that has its token. */
  #share(task: string, token: string | undefined, signal: AbortSignal | undefined): Promise<Receipt> {
    if (signal?.aborted) return Promise.reject(abortedBeforeSending(signal.reason));
    let forget = (): void => {};
    const receipt = new Promise<Receipt>((resolve, reject) => {
      const waiting: Waiting = { task, queuedAt: performance.now(), resolve, reject };
      forget = onAbort(signal, () => this.#abort(waiting, token, signal?.reason));
      this.#queues.getOrInsertComputed(token, () => []).push(waiting);
    });
    this.#flushSoon();
    return signal ? receipt.finally(forget) : receipt;
  }

  /** Enqueues a list in as many requests as needed. If the servers accepted none, it throws instead of returning receipts. */
  async many(tasks: string[], { signal, requestId }: CallOptions): Promise<Receipt[]> {
    const chunks: Chunk[] = [];
    for (let from = 0; from < tasks.length;) {
      const to =
        requestId === undefined
          ? chunkEnd(tasks, from, (t) => t.length, this.#maxBytes)
          : chunkEnd(tasks, from, (t) => withoutLeases(t).length, MAX_BYTES); // a retry may have another lease, or none
      chunks.push({
        tasks: tasks.slice(from, to),
        requestId: from === 0 ? requestId : derived(requestId, `/${chunks.length}`),
      });
      from = to;
    }
    const { receipts, failure } = await this.#deliver(chunks, { signal });
    if (failure) throw failure;
    return receipts;
  }

  #abort(waiting: Waiting, token: string | undefined, cause: unknown): void {
    const queue = this.#queues.get(token) ?? [];
    const at = queue.indexOf(waiting);
    if (at >= 0) {
      queue.splice(at, 1);
      waiting.reject(abortedBeforeSending(cause));
    } else {
      const message = "the call was aborted after the task was sent: it may or may not be enqueued";
      waiting.reject(new RowlockError("unknown_outcome", message, { cause }));
    }
  }

  /** While the producer is busy, it waits for the end of this turn of the event loop, whose other responses may bring more tasks. */
  #flushSoon(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    if (this.#inFlight > 0) setImmediate(() => this.#flush());
    else void Promise.resolve().then(() => this.#flush());
  }

  #flush(): void {
    this.#scheduled = false;
    for (const [token, queue] of this.#queues) {
      if (this.#inFlight >= this.maxInFlight) return;
      this.#sendNext(queue, token);
      // A queue that is added again goes last, and this loop reaches it again. So the tokens take turns.
      this.#queues.delete(token);
      if (queue.length > 0) this.#queues.set(token, queue);
    }
  }

  /** Takes the tasks of one request from a queue, and sends them unless their time is up. */
  #sendNext(queue: Waiting[], token: string | undefined): void {
    const [first] = queue;
    if (!first) return; // its calls were aborted
    const { retryFor } = this.link.patience;
    let count = chunkEnd(queue, 0, (w) => w.task.length, this.#maxBytes);
    if (this.#failingSince === undefined || retryFor === 0) {
      void this.#fly(queue.splice(0, count), { token });
      return;
    }
    // During an outage, time in the queue counts towards retryFor. Only calls of about the same age can share a deadline.
    const since = Math.max(first.queuedAt, this.#failingSince);
    while ((queue[count - 1] as Waiting).queuedAt > since + retryFor / 10) count--;
    const list = queue.splice(0, count);
    if (performance.now() - since < retryFor) {
      void this.#fly(list, { since, token });
    } else {
      const error = new RowlockError("unavailable", `no server has been available for ${retryFor / 1000} s`);
      for (const w of list) w.reject(error);
    }
  }

  async #fly(list: Waiting[], bounds: Bounds): Promise<void> {
    this.#inFlight++;
    const sentAt = performance.now();
    const chunk = { tasks: list.map((w) => w.task), requestId: undefined, merged: true };
    const { receipts, failure } = await this.#deliver([chunk], bounds);
    const failing = failure && ["unavailable", "unknown_outcome", "overloaded"].includes(failure.code);
    this.#failingSince = failing ? (this.#failingSince ?? sentAt) : undefined;
    list.forEach((w, i) => {
      const receipt = receipts[i] as Receipt;
      if (receipt.error) w.reject(receipt.error);
      else w.resolve(receipt);
    });
    this.#inFlight--;
    this.#flush();
  }

  /**
   * Sends chunks in order, halving those that are too large or contain a malformed task, and merged ones that are denied. It stops at any
   * other error.
   */
  async #deliver(pending: Chunk[], bounds: Bounds): Promise<Delivery> {
    const receipts: Receipt[] = [];
    const fail = (tasks: string[], error: RowlockError) =>
      receipts.push(...tasks.map(() => ({ id: "", existing: false, error })));
    let failure: RowlockError | undefined;
    let accepted = false;
    for (let chunk = pending.shift(); chunk; chunk = pending.shift()) {
      const { tasks, requestId, merged = false } = chunk;
      try {
        const list = `[${tasks.join()}]`;
        const { results } = await this.#numbering.enqueue<EnqueueResponse>(
          list,
          requestId,
          accepted ? { ...bounds, since: undefined } : bounds,
        );
        if (results?.length !== tasks.length) {
          throw new RowlockError("unknown_outcome", "the response does not have a result for each task");
        }
        for (const { task_id: id, existing, error } of results) {
          receipts.push(
            error?.code ? { id, existing, error: errorOf(error, { existingId: id || undefined }) } : { id, existing },
          );
        }
        accepted = true;
      } catch (e) {
        const error = e as RowlockError;
        if (!blamesATask(error, requestId) && !(merged && lacksARight(error))) {
          failure = error;
          fail(tasks, error);
          const unknown = error.code === "unknown_outcome";
          const unsent = unknown
            ? new RowlockError("unavailable", "not sent, because an earlier request failed", { cause: error })
            : error;
          for (const rest of pending.splice(0)) fail(rest.tasks, unsent);
        } else if (tasks.length === 1) {
          failure ??= error;
          fail(tasks, error);
        } else {
          const bytes = tasks.reduce((sum, t) => sum + t.length, 0);
          if (error instanceof ProxyLimitError) this.#maxBytes = Math.min(this.#maxBytes, bytes / 2);
          const middle = tasks.length >> 1;
          pending.unshift(
            { tasks: tasks.slice(0, middle), requestId: derived(requestId, "<"), merged },
            { tasks: tasks.slice(middle), requestId: derived(requestId, ">"), merged },
          );
        }
      }
    }
    return { receipts, failure: accepted ? undefined : failure };
  }
}

function abortedBeforeSending(cause: unknown): RowlockError {
  return new RowlockError("aborted", "the call was aborted before the task was sent", { cause });
}

/** Reports whether a request was rejected for its size or for a malformed task, so that part of it may succeed. */
function blamesATask(e: RowlockError, requestId = ""): boolean {
  return e.code === "invalid" && e.reason !== undefined && Buffer.byteLength(requestId) <= MAX_REQUEST_ID;
}

/** Reports whether a server denied a request of a valid token, and no earlier attempt can have been applied. */
function lacksARight(e: RowlockError): boolean {
  return e.code === "denied" && e.reason === "denied";
}

/** Returns the ID for a part of a request. */
export function derived(id: string | undefined, suffix: string): string | undefined {
  if (id === undefined) return undefined;
  if (Buffer.byteLength(id + suffix) <= MAX_REQUEST_ID) return id + suffix;
  return createHash("sha256").update(id).digest("hex").slice(0, 32) + suffix;
}

/** Returns the end of the chunk that starts at an index. A chunk has at least one item. */
export function chunkEnd<T>(list: readonly T[], from: number, size: (item: T) => number, maxBytes: number): number {
  let bytes = 0;
  let to = from;
  while (to < list.length && to - from < MAX_TASKS) {
    bytes += size(list[to] as T);
    if (to > from && bytes > maxBytes) break;
    to++;
  }
  return to;
}
