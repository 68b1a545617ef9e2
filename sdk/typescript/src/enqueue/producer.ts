// Decides which tasks travel in which request.
//
// A list of tasks, or a task with a request ID, gets requests of its own. Other tasks wait in a queue while requests are in flight, and
// share the next one; no timer delays them. A request has one token, so each token has its own queue.
import type { CallOptions } from "../call.js";
import { performance, setImmediate } from "../clock.js";
import { isOutage, type Receipt, RowlockError } from "../errors.js";
import { onAbort, unlessAborted } from "../signals.js";
import type { Caller } from "../transport/caller.js";
import { callersToken } from "../transport/token.js";
import { type ChunkLimit, chunkEnd, derivedId, MAX_ENQUEUE_BYTES } from "./chunks.js";
import { type Chunk, Delivery, type Sender } from "./delivery.js";
import type { EncodedTask } from "./encode.js";
import { type Bounds, Numbering } from "./numbering.js";

/** The result of the token function. It is undefined if the client has none. */
type Token = string | undefined;

/** A call whose task waits for a shared request. */
interface Waiting {
  json: string;
  queuedAt: number;
  resolve(receipt: Receipt): void;
  reject(error: RowlockError): void;
}

/** During an outage, calls share a deadline if their ages differ by at most this share of `retryFor`. */
const SAME_AGE = 0.1;

/**
 * Sends tasks. The servers apply each request once, however often it is sent.
 *
 * Invariants:
 * - At most `maxInFlight` shared requests are in flight.
 * - While a queue has tasks, a flush is scheduled or a shared request is in flight.
 */
export class Producer implements Sender {
  readonly numbering: Numbering;

  /** The unsent tasks of each token, oldest first. The tokens are in the order of their turns. */
  readonly #queues = new Map<Token, Waiting[]>();
  #isFlushScheduled = false;
  #inFlight = 0;
  /** Lowered when a proxy refuses a request. */
  #maxBytes = MAX_ENQUEUE_BYTES;
  /** When the first request of the current outage was sent. */
  #failingSince: number | undefined;

  constructor(
    private readonly link: Caller,
    private readonly maxInFlight: number,
  ) {
    this.numbering = new Numbering(link);
  }

  /** Enqueues one task, or throws its error. */
  one(task: EncodedTask, options: CallOptions): Promise<Receipt> {
    if (options.requestId !== undefined) return this.#alone(task, options);

    const json = JSON.stringify(task);
    const hasTokenFunction = typeof this.link.connection.token === "function";
    if (hasTokenFunction) return this.#shareWithCallersToken(json, options.signal);
    return this.#share(json, undefined, options.signal);
  }

  /** Enqueues a list in as many requests as needed. If the servers accepted none, it throws instead of returning receipts. */
  async many(tasks: readonly EncodedTask[], { signal, requestId }: CallOptions): Promise<Receipt[]> {
    const delivery = new Delivery(this, this.#divide(tasks, requestId), { signal });
    const { receipts, failure } = await delivery.run();
    if (failure) throw failure;
    return receipts;
  }

  tooLarge(bytes: number): void {
    this.#maxBytes = Math.min(this.#maxBytes, bytes / 2);
  }

  async #alone(task: EncodedTask, options: CallOptions): Promise<Receipt> {
    const [receipt] = (await this.many([task], options)) as [Receipt];
    if (receipt.error) throw receipt.error;
    return receipt;
  }

  #divide(tasks: readonly EncodedTask[], requestId: string | undefined): Chunk[] {
    const items = tasks.map((task) => ({ task, json: JSON.stringify(task) }));
    const limit: ChunkLimit<(typeof items)[number]> =
      requestId === undefined
        ? { maxBytes: this.#maxBytes, sizeOf: ({ json }) => json.length }
        : { maxBytes: MAX_ENQUEUE_BYTES, sizeOf: ({ task, json }) => repeatableSize(task, json) };

    const chunks: Chunk[] = [];
    let from = 0;
    while (from < items.length) {
      const to = chunkEnd(items, from, limit);
      chunks.push({
        tasks: items.slice(from, to).map(({ json }) => json),
        requestId: from === 0 ? requestId : derivedId(requestId, `/${chunks.length}`),
      });
      from = to;
    }
    return chunks;
  }

  /** Enqueues a task in a shared request. The link cannot renew the token of such a request, so each caller does that for itself. */
  async #shareWithCallersToken(json: string, signal: AbortSignal | undefined): Promise<Receipt> {
    const askForToken = (): Promise<Token> => unlessAborted(signal, () => callersToken(this.link.connection));
    const token = await askForToken();
    try {
      return await this.#share(json, token, signal);
    } catch (error) {
      const isRejected = RowlockError.is(error, "denied") && error.reason === "unauthenticated";
      if (!isRejected) throw error;

      const renewed = await askForToken().catch(() => token);
      if (renewed === token) throw error;
      return this.#share(json, renewed, signal);
    }
  }

  /** Queues a task for the next request that has its token. */
  #share(json: string, token: Token, signal: AbortSignal | undefined): Promise<Receipt> {
    if (signal?.aborted) return Promise.reject(abortedBeforeSending(signal.reason));

    const { promise, resolve, reject } = Promise.withResolvers<Receipt>();
    const waiting: Waiting = { json, queuedAt: performance.now(), resolve, reject };
    this.#queues.getOrInsertComputed(token, () => []).push(waiting);
    this.#flushSoon();
    if (!signal) return promise;

    const forgetSignal = onAbort(signal, () => this.#abort(waiting, token, signal.reason));
    return promise.finally(forgetSignal);
  }

  #abort(waiting: Waiting, token: Token, cause: unknown): void {
    const queue = this.#queues.get(token) ?? [];
    const index = queue.indexOf(waiting);
    if (index >= 0) {
      queue.splice(index, 1);
      waiting.reject(abortedBeforeSending(cause));
    } else {
      const message = "the call was aborted after the task was sent: it may or may not be enqueued";
      waiting.reject(new RowlockError("unknown_outcome", message, { cause }));
    }
  }

  /** While the producer is busy, it waits for the end of this turn of the event loop, whose other responses may bring more tasks. */
  #flushSoon(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    if (this.#inFlight > 0) {
      setImmediate(() => this.#flush());
    } else {
      void Promise.resolve().then(() => this.#flush());
    }
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    for (const [token, queue] of this.#queues) {
      if (this.#inFlight >= this.maxInFlight) return;
      if (queue.length > 0) this.#sendNext(queue, token);

      // A queue that is added again goes last, and this loop reaches it again. So the tokens take turns.
      this.#queues.delete(token);
      if (queue.length > 0) this.#queues.set(token, queue);
    }
  }

  /** Takes the tasks of one request from a queue that is not empty, and sends them unless their time is up. */
  #sendNext(queue: Waiting[], token: Token): void {
    const { retryFor } = this.link.patience;
    const fitting = chunkEnd(queue, 0, { maxBytes: this.#maxBytes, sizeOf: ({ json }) => json.length });
    if (this.#failingSince === undefined || retryFor === 0) {
      void this.#send(queue.splice(0, fitting), { token });
      return;
    }

    // During an outage, time in the queue counts towards retryFor.
    const since = Math.max((queue[0] as Waiting).queuedAt, this.#failingSince);
    const newest = since + SAME_AGE * retryFor;
    const sameAge = queue.slice(0, fitting).filter(({ queuedAt }) => queuedAt <= newest);
    const calls = queue.splice(0, sameAge.length);
    if (performance.now() - since < retryFor) {
      void this.#send(calls, { since, token });
    } else {
      const error = new RowlockError("unavailable", `no server has been available for ${retryFor / 1000} s`);
      for (const call of calls) call.reject(error);
    }
  }

  /** Sends a shared request, and settles its calls. */
  async #send(calls: Waiting[], bounds: Bounds): Promise<void> {
    this.#inFlight++;
    const sentAt = performance.now();
    const chunk = { tasks: calls.map(({ json }) => json), isMerged: true };
    const { receipts, failure } = await new Delivery(this, [chunk], bounds).run();
    this.#failingSince = isOutage(failure) ? (this.#failingSince ?? sentAt) : undefined;

    for (const [i, call] of calls.entries()) {
      const receipt = receipts[i] as Receipt;
      if (receipt.error) {
        call.reject(receipt.error);
      } else {
        call.resolve(receipt);
      }
    }
    this.#inFlight--;
    this.#flush();
  }
}

/** Returns the size of a task without the fields that can differ in a retry of its request. */
function repeatableSize(task: EncodedTask, json: string): number {
  const { added_by, former_kinds, ...repeatable } = task;
  return added_by || former_kinds ? JSON.stringify(repeatable).length : json.length;
}

function abortedBeforeSending(cause: unknown): RowlockError {
  return new RowlockError("aborted", "the call was aborted before the task was sent", { cause });
}
