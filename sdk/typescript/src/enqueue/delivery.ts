// Sends the requests of one enqueue, and turns whatever happens to them into a receipt for each task.
import { type ApiError, errorOf, type Receipt, RowlockError } from "../errors.js";
import { ProxyLimitError } from "../transport/failures.js";
import { derivedId, fitsRequestId } from "./chunks.js";
import type { Bounds, Numbering } from "./numbering.js";

/** The tasks of one request. */
export interface Chunk {
  /** The JSON of each task. */
  tasks: string[];
  requestId?: string | undefined;
  /** Each task is from a different call. */
  isMerged?: boolean | undefined;
}

/** The producer, as a delivery sees it. */
export interface Sender {
  readonly numbering: Numbering;
  /** A proxy has refused a request with this many bytes of tasks. */
  tooLarge(bytes: number): void;
}

/** The result of a delivery. */
export interface Delivered {
  /** One for each task. */
  receipts: Receipt[];
  /** Set if the servers accepted no request. */
  failure: RowlockError | undefined;
}

interface ApiResult {
  task_id: string;
  existing: boolean;
  error: ApiError | null;
}

/**
 * Sends chunks one after another. A chunk that is refused because of some of its tasks is halved until only those fail. Any other error
 * ends the delivery.
 *
 * Invariant: every task has a receipt, is being sent, or is in `#pending`, and they are in that order.
 */
export class Delivery {
  readonly #pending: Chunk[];
  readonly #receipts: Receipt[] = [];
  #bounds: Bounds;
  #isAnyAccepted = false;
  /** The error that ended the delivery, or else that of the first task that was refused alone. */
  #failure: RowlockError | undefined;

  constructor(
    private readonly sender: Sender,
    chunks: Chunk[],
    bounds: Bounds,
  ) {
    this.#pending = chunks;
    this.#bounds = bounds;
  }

  /** Never rejects. */
  async run(): Promise<Delivered> {
    for (let chunk = this.#pending.shift(); chunk; chunk = this.#pending.shift()) {
      try {
        const tasks = `[${chunk.tasks.join()}]`;
        const { numbering } = this.sender;
        const { results } = await numbering.enqueue<{ results?: ApiResult[] }>(tasks, chunk.requestId, this.#bounds);
        this.#accepted(chunk, results);
      } catch (error) {
        this.#refused(chunk, error as RowlockError);
      }
    }
    return { receipts: this.#receipts, failure: this.#isAnyAccepted ? undefined : this.#failure };
  }

  #accepted(chunk: Chunk, results: ApiResult[] | undefined): void {
    if (results?.length !== chunk.tasks.length) {
      throw new RowlockError("unknown_outcome", "the response does not have a result for each task");
    }
    for (const result of results) this.#receipts.push(receiptOf(result));
    this.#isAnyAccepted = true;

    // An outage is over, so the next request has the whole time limit.
    if (this.#bounds.since !== undefined) this.#bounds = { ...this.#bounds, since: undefined };
  }

  #refused(chunk: Chunk, error: RowlockError): void {
    if (!mayPartlySucceed(chunk, error)) {
      this.#giveUp(chunk, error);
    } else if (chunk.tasks.length > 1) {
      this.#halve(chunk, error);
    } else {
      this.#failure ??= error;
      this.#fail(chunk, error);
    }
  }

  #halve({ tasks, requestId, isMerged }: Chunk, error: RowlockError): void {
    if (error instanceof ProxyLimitError) this.sender.tooLarge(tasks.reduce((sum, task) => sum + task.length, 0));

    const middle = Math.floor(tasks.length / 2);
    const first = { tasks: tasks.slice(0, middle), requestId: derivedId(requestId, "<"), isMerged };
    const second = { tasks: tasks.slice(middle), requestId: derivedId(requestId, ">"), isMerged };
    this.#pending.unshift(first, second);
  }

  /** Fails a chunk and all later ones. */
  #giveUp(chunk: Chunk, error: RowlockError): void {
    this.#failure = error;
    this.#fail(chunk, error);

    // The outcome of the later chunks is known.
    const unsent =
      error.code === "unknown_outcome"
        ? new RowlockError("unavailable", "not sent, because an earlier request failed", { cause: error })
        : error;
    for (const later of this.#pending.splice(0)) this.#fail(later, unsent);
  }

  #fail({ tasks }: Chunk, error: RowlockError): void {
    for (const _ of tasks) this.#receipts.push({ id: "", existing: false, error });
  }
}

function receiptOf({ task_id: id, existing, error }: ApiResult): Receipt {
  if (!error?.code) return { id, existing };
  return { id, existing, error: errorOf(error, { existingId: id || undefined }) };
}

/** Reports whether a request was refused as a whole for a reason that may concern only some of its tasks. */
function mayPartlySucceed({ requestId = "", isMerged = false }: Chunk, { code, reason }: RowlockError): boolean {
  // The request is too large, or has a malformed task. Halving it would hide a request ID that is too long.
  if (code === "invalid") return reason !== undefined && fitsRequestId(requestId);

  // The token is valid but lacks a right. One caller's task must not fail those of the others.
  return code === "denied" && reason === "denied" && isMerged;
}
