import { fromApi, part, requiredPart } from "./api.js";
import type { ApiClient } from "./api-client.js";
import type { CallOptions } from "./call.js";
import { type Duration, seconds, sleep } from "./duration.js";
import { type Encoding, encodeTask } from "./enqueue/encode.js";
import { withLease } from "./enqueue/follow-ups.js";
import type { ApiError } from "./errors.js";
import type { NewTask } from "./task.js";
import { checkNone, checkRequest, optionCheck } from "./unknown-options.js";

/** A batch to create. Each callback is a task that the batch enqueues once. */
export interface NewBatch {
  /** A display name. */
  name?: string | undefined;
  /** Enqueued when the batch is closed and all its tasks have completed. */
  onSuccess?: NewTask | undefined;
  /** Enqueued at the first dead letter, even before the batch is closed. */
  onDeath?: NewTask | undefined;
  /** Enqueued when the batch is closed and all its tasks have finished, with any outcome. */
  onComplete?: NewTask | undefined;
  /** Closes the batch automatically after it has been idle this long. Default: 7 days. */
  idleTimeout?: Duration | undefined;
}

const BATCH_FIELDS = { name: true, onSuccess: true, onDeath: true, onComplete: true } as const;
const checkBatch = optionCheck<NewBatch>("a batch", { ...BATCH_FIELDS, idleTimeout: true });
/** @internal */
export const checkScheduledBatch = optionCheck("a scheduled batch", BATCH_FIELDS);
const checkWait = optionCheck("batches.wait", { signal: true });

/** The status of a batch's callback. */
export interface BatchCallback {
  queue: string;
  kind?: string;
  /** It is `never` once the callback's condition can no longer be met. */
  state: "waiting" | "enqueued" | "refused" | "retrying" | "never";
  taskId?: string;
  at?: Date;
  error?: ApiError;
  refusals: number;
  nextAt?: Date;
}

/** A snapshot of a batch. Each task is counted once, in its current state. */
export interface BatchInfo {
  id: string;
  name?: string;
  /** A `closed` batch accepts no more tasks. It has `ended` once all of them have finished. */
  state: "open" | "closed" | "ended";
  /** Set once the batch has ended. A retry, or the death of a callback, can change it. */
  outcome?: "succeeded" | "failed" | "cancelled" | "incomplete";
  /** Why the outcome is `failed` or `incomplete`. */
  outcomeReason?: string;
  /** A dead letter because of which the batch has failed: one of its tasks, or a callback. */
  failedTaskId?: string;
  total: number;
  waiting: number;
  running: number;
  completed: number;
  cancelled: number;
  deleted: number;
  deadLetter: number;
  createdAt: Date;
  closedAt?: Date;
  endedAt?: Date;
  cancelRequested: boolean;
  idleTimeout: number;
  expiresAt?: Date;
  expired: boolean;
  /** Some finished members have left the history, so their results can no longer be read. */
  resultsDropped?: boolean;
  onSuccess?: BatchCallback;
  onDeath?: BatchCallback;
  onComplete?: BatchCallback;
}

/** Manages groups of tasks that are counted together and trigger callbacks. */
export class Batches {
  constructor(private readonly client: ApiClient) {}

  /** Creates a batch. Add tasks with the `inBatch` option, and then call `close`. */
  async create(batch: NewBatch = {}, options: CallOptions = {}): Promise<BatchInfo> {
    checkRequest("batches.create", options);
    checkBatch(batch);
    const body = {
      ...(await encodeBatch(this.client.encoding, batch, options)),
      idle_timeout_seconds: seconds(batch.idleTimeout, "idleTimeout"),
    };
    return batchInfo(await this.client.change("POST", "/batches", withLease(body), options));
  }

  async get(id: string, ...unused: []): Promise<BatchInfo> {
    checkNone("batches.get", unused);
    return batchInfo(await this.client.call("GET", `/batches/${part(id)}`));
  }

  /** Iterates over all batches, oldest first. */
  async *list(...unused: []): AsyncGenerator<BatchInfo, void, undefined> {
    checkNone("batches.list", unused);
    for await (const page of this.client.pages<{ batches: object[] }>("/batches", {})) {
      yield* page.batches.map((batch) => batchInfo({ batch }));
    }
  }

  /** Closes a batch to new tasks. */
  async close(id: string, options: CallOptions = {}): Promise<BatchInfo> {
    checkRequest("batches.close", options);
    return batchInfo(await this.client.change("POST", `/batches/${part(id)}:close`, {}, options));
  }

  /** Closes a batch and cancels its unfinished tasks, or gives up a batch that has failed. */
  async cancel(id: string, options: CallOptions = {}): Promise<BatchInfo> {
    checkRequest("batches.cancel", options);
    return batchInfo(await this.client.change("POST", `/batches/${requiredPart("the batch", id)}:cancel`, {}, options));
  }

  /** Waits until a batch has ended and has an `outcome`, but not for its callbacks. It polls, backing off to once a second. */
  async wait(id: string, options: { signal?: AbortSignal } = {}): Promise<BatchInfo> {
    checkWait(options);
    const { signal } = options;
    for (let pause = 20; ; pause = Math.min(2 * pause, 1000)) {
      const batch = batchInfo(await this.client.call("GET", `/batches/${part(id)}`, undefined, { signal }));
      if (batch.state === "ended") return batch;
      await sleep(pause, signal);
    }
  }
}

function batchInfo(answer: { batch?: object }): BatchInfo {
  return fromApi(answer.batch ?? {}) as unknown as BatchInfo;
}

/** Converts a batch's name and callbacks to the API's form. */
export async function encodeBatch(
  encoding: Encoding,
  { name, onSuccess, onDeath, onComplete }: NewBatch,
  call?: CallOptions,
): Promise<object> {
  const [on_success, on_death, on_complete] = await Promise.all(
    [onSuccess, onDeath, onComplete].map((t) => t && encodeTask(encoding, t, call)),
  );
  return { name, on_success, on_death, on_complete };
}
