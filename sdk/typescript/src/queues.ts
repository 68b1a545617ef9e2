import { fromApi, part } from "./api.js";
import type { ApiClient } from "./api-client.js";
import type { CallOptions } from "./call.js";
import { type Duration, seconds } from "./duration.js";
import { apiBackoff, type Backoff } from "./options.js";
import { optionCheck } from "./unknown-options.js";

/** A rate of `tasks` every `per`, with bursts of up to `burst`. */
export interface Rate {
  tasks: number;
  per?: Duration | undefined;
  burst?: number | undefined;
}

/** A queue's limits, and the defaults for its tasks. */
export interface QueueSettings {
  maxAttempts?: number | undefined;
  maxWorkerDeaths?: number | undefined;
  timeout?: Duration | undefined;
  ttl?: Duration | undefined;
  backoff?: Backoff | undefined;
  /** Limits on the history of finished tasks, by age, size and count. */
  retention?: Duration | undefined;
  retentionBytes?: number | undefined;
  retentionTasks?: number | undefined;
  /** Concurrency limits, for the queue and for each fair key. */
  maxRunning?: number | undefined;
  keyMaxRunning?: number | undefined;
  /** Limits on the rate of starts, for the queue and for each fair key. */
  rate?: Rate | undefined;
  keyRate?: Rate | undefined;
  fairWeights?: Readonly<Record<string, number>> | undefined;
  priorityAging?: Duration | undefined;
  stickyWait?: Duration | undefined;
  /** Limits beyond which new tasks are refused with `queue_full`. */
  maxTasks?: number | undefined;
  maxBytes?: number | undefined;
  /** The queue that receives this queue's dead letters. */
  deadLetterQueue?: string | undefined;
}

const checkSettings = optionCheck<QueueSettings>(
  "a queue",
  {
    maxAttempts: true,
    maxWorkerDeaths: true,
    timeout: true,
    ttl: true,
    backoff: true,
    retention: true,
    retentionBytes: true,
    retentionTasks: true,
    maxRunning: true,
    keyMaxRunning: true,
    rate: true,
    keyRate: true,
    fairWeights: true,
    priorityAging: true,
    stickyWait: true,
    maxTasks: true,
    maxBytes: true,
    deadLetterQueue: true,
  },
  { limiter: "use rate", concurrency: "use maxRunning", attempts: "use maxAttempts" },
);

const checkRate = optionCheck<Rate>(
  "a rate",
  { tasks: true, per: true, burst: true },
  { max: "use tasks", duration: "use per" },
);

/** A queue with its counts. */
export interface QueueInfo {
  name: string;
  paused: boolean;
  draining: boolean;
  pending: number;
  scheduled: number;
  blocked: number;
  running: number;
  deadLetter: number;
  completedTotal: number;
  cancelledTotal: number;
  failedAttemptsTotal: number;
  enqueuedTotal: number;
  oldestPendingAt?: Date;
  historyTasks: number;
  historyBytes: number;
  workers: number;
  liveBytes: number;
  settings: QueueSettings;
}

/** Inspects and configures queues. */
export class Queues {
  constructor(private readonly client: ApiClient) {}

  async get(name: string): Promise<QueueInfo> {
    return queueInfo((await this.client.call<{ queue: object }>("GET", `/queues/${part(name)}`)).queue);
  }

  async *list(): AsyncGenerator<QueueInfo, void, undefined> {
    for await (const page of this.client.pages<{ queues: object[] }>("/queues", {})) yield* page.queues.map(queueInfo);
  }

  /** Changes the given settings. A value of `undefined` restores the default. */
  async set(name: string, s: QueueSettings, options: CallOptions = {}): Promise<QueueInfo> {
    checkSettings(s, this.client.link.logger);
    for (const r of [s.rate, s.keyRate]) checkRate(r, this.client.link.logger);
    const values: Record<string, unknown> = {
      max_attempts: s.maxAttempts,
      max_worker_deaths: s.maxWorkerDeaths,
      timeout_seconds: seconds(s.timeout, "timeout"),
      ttl_seconds: seconds(s.ttl, "ttl"),
      backoff: apiBackoff(s.backoff),
      retention_seconds: seconds(s.retention, "retention"),
      retention_bytes: s.retentionBytes,
      retention_tasks: s.retentionTasks,
      max_running: s.maxRunning,
      key_max_running: s.keyMaxRunning,
      rate: rate(s.rate),
      key_rate: rate(s.keyRate),
      fair_weights: s.fairWeights,
      priority_aging_seconds: seconds(s.priorityAging, "priorityAging"),
      sticky_wait_seconds: seconds(s.stickyWait, "stickyWait"),
      max_tasks: s.maxTasks,
      max_bytes: s.maxBytes,
      dead_letter_queue: s.deadLetterQueue,
    };
    const given = new Set(Object.keys(s).map((key) => key.replace(/[A-Z]/g, (c) => `_${c.toLowerCase()}`)));
    const fields = Object.keys(values).filter((field) => given.has(field.replace(/_seconds$/, "")));
    const answer = await this.client.change<{ queue: object }>(
      "PUT",
      `/queues/${part(name)}`,
      { settings: values, fields },
      options,
    );
    return queueInfo(answer.queue);
  }

  /** Stops dispatch; tasks are still accepted. */
  async pause(name: string, options: CallOptions = {}): Promise<void> {
    await this.client.change("POST", `/queues/${part(name)}:pause`, {}, options);
  }

  /** Undoes `pause` and `drain`. */
  async resume(name: string, options: CallOptions = {}): Promise<void> {
    await this.client.change("POST", `/queues/${part(name)}:resume`, {}, options);
  }

  /** Refuses new tasks, and continues to dispatch existing ones. */
  async drain(name: string, options: CallOptions = {}): Promise<void> {
    await this.client.change("POST", `/queues/${part(name)}:drain`, {}, options);
  }

  /** Deletes the tasks that are currently waiting, and returns their number. */
  async purge(name: string, options: CallOptions = {}): Promise<number> {
    return Number(
      (await this.client.change<{ tasks: string }>("POST", `/queues/${part(name)}:purge`, {}, options)).tasks,
    );
  }

  /** Deletes a queue with its settings and history. It must have no unfinished tasks. */
  async delete(name: string, options: CallOptions = {}): Promise<void> {
    await this.client.change("DELETE", `/queues/${part(name)}`, {}, options);
  }
}

function queueInfo(q: object): QueueInfo {
  return { settings: {}, ...fromApi(q) } as unknown as QueueInfo;
}

function rate(r: Rate | undefined): object | undefined {
  return r && { tasks: r.tasks, per_seconds: seconds(r.per, "per"), burst: r.burst };
}
