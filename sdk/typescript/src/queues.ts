import { fromApi, part, query, requiredPart } from "./api.js";
import type { ApiClient } from "./api-client.js";
import { type ApiBreaker, type Breaker, breakerOf, type OpenBreakers } from "./breakers.js";
import type { CallOptions } from "./call.js";
import { type Duration, seconds } from "./duration.js";
import { RowlockError } from "./errors.js";
import { type ApiVersioned, CONDITIONAL_OPTIONS, type ConditionalOptions, conditionOf, versionOf } from "./etag.js";
import { type ApiHold, apiTarget, type Hold, type HoldOptions, type HoldTarget, holdOf } from "./holds.js";
import { apiBackoff, type Backoff } from "./options.js";
import {
  CALL_OPTIONS,
  callOptions,
  checkNone,
  checkRequest,
  optionCheck,
  requireName,
  strictCheck,
} from "./unknown-options.js";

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
  /** What the fair keys share: `turns`, the default, or the workers' `time`. A queue with a `rate` keeps turns. */
  fairness?: "turns" | "time" | undefined;
  /** Children, unblocked tasks and tasks that a signal or child has woken go before others of their priority and fair key. */
  begunFirst?: boolean | undefined;
  /** Gives each kind or each fair key a circuit breaker. Default: `off`, which a result omits. */
  breaker?: "kind" | "key" | "off" | undefined;
  priorityAging?: Duration | undefined;
  stickyWait?: Duration | undefined;
  /** Limits beyond which new tasks are refused with `queue_full`. */
  maxTasks?: number | undefined;
  maxBytes?: number | undefined;
  /** The queue that receives this queue's dead letters. */
  deadLetterQueue?: string | undefined;
  /** How long the dead letters in this queue are kept. By default they stay. Members of workflows and batches never expire. */
  deadLetterRetention?: Duration | undefined;
  /** Tasks that finish in this queue keep up to 1 MiB of step values each, and not only values of up to 256 bytes. */
  keepStepValues?: boolean | undefined;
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
    fairness: true,
    begunFirst: true,
    breaker: true,
    priorityAging: true,
    stickyWait: true,
    maxTasks: true,
    maxBytes: true,
    deadLetterQueue: true,
    deadLetterRetention: true,
    keepStepValues: true,
  },
  {
    limiter: "use rate",
    concurrency: "use maxRunning",
    attempts: "use maxAttempts",
    etag: "pass it in the third argument",
  },
);

const checkRate = optionCheck<Rate>(
  "a rate",
  { tasks: true, per: true, burst: true },
  { max: "use tasks", duration: "use per" },
);

const checkHold = strictCheck<HoldOptions>("hold", { ...CALL_OPTIONS, duration: true, reason: true });
const checkLimits = strictCheck<KeyLimits>("setKeyLimits", { maxRunning: true, rate: true });
const checkKeys = strictCheck<KeyQuery>("keys", { only: true, fairKey: true });

const USE_OPERATION = "to delete some tasks or to count them first, use operations.start and operations.count";
const checkPurge = optionCheck<CallOptions>("queues.purge", CALL_OPTIONS, {
  states: USE_OPERATION,
  kind: USE_OPERATION,
  where: USE_OPERATION,
  dryRun: USE_OPERATION,
});
const checkDelete = optionCheck<ConditionalOptions>("queues.delete", CONDITIONAL_OPTIONS);
const checkSet = optionCheck<ConditionalOptions>("queues.set", CONDITIONAL_OPTIONS);

/** A queue with its counts. */
export interface QueueInfo {
  name: string;
  paused: boolean;
  draining: boolean;
  pending: number;
  /** How many of the pending tasks are held. Absent if the queue has no holds. */
  held?: number;
  /** Absent if no circuit breaker is open. */
  openBreakers?: OpenBreakers;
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
  /** The limit on `historyBytes` that is in force; 0 is no limit. A list omits it. */
  historyLimitBytes?: number;
  workers: number;
  liveBytes: number;
  settings: QueueSettings;
  /** Identifies these settings, for a conditional write. It is `none` without settings, and empty below feature level 15. */
  etag: string;
  /** The owner of the file from which `rowlock apply` has stored the settings, if any. */
  owner?: string;
}

/** The limits of one fair key. They replace the queue's `keyMaxRunning` and `keyRate`. */
export interface KeyLimits {
  maxRunning?: number | undefined;
  rate?: Rate | undefined;
}

/** A fair key of a queue, with its own limits. */
export interface FairKey extends KeyLimits {
  /** Empty for the tasks without a key. */
  key: string;
  /** Its pending tasks, held or not. */
  pending: number;
  running: number;
  hold?: Hold;
  /** The key's circuit breaker, if it is open. */
  breaker?: Breaker;
}

/** The criteria of `queues.keys`. */
export interface KeyQuery {
  /** Selects the keys with a hold, their own limits or an open breaker, in name order. */
  only?: "held" | "limited" | "breaker" | undefined;
  /** Selects one key, even if it is unused. */
  fairKey?: string | undefined;
}

interface KeyPage {
  keys: { hold?: ApiHold | null; breaker?: ApiBreaker; max_running?: number }[];
  holds?: ApiHold[];
  breakers?: ApiBreaker[];
  next_cursor: string;
}

/** Inspects and configures queues, and holds or limits their fair keys. */
export class Queues {
  constructor(private readonly client: ApiClient) {}

  async get(name: string, ...unused: []): Promise<QueueInfo> {
    checkNone("queues.get", unused);
    return queueInfo((await this.client.call<{ queue: object }>("GET", `/queues/${part(name)}`)).queue);
  }

  async *list(...unused: []): AsyncGenerator<QueueInfo, void, undefined> {
    checkNone("queues.list", unused);
    for await (const page of this.client.pages<{ queues: object[] }>("/queues", {})) yield* page.queues.map(queueInfo);
  }

  /** Changes the given settings. A value of `undefined` restores the default. */
  async set(name: string, s: QueueSettings, options: ConditionalOptions = {}): Promise<QueueInfo> {
    checkSet(options);
    const { etag, requires } = conditionOf(options);
    checkSettings(s);
    for (const r of [s.rate, s.keyRate]) checkRate(r);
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
      fairness: s.fairness,
      begun_first: s.begunFirst,
      breaker: s.breaker,
      priority_aging_seconds: seconds(s.priorityAging, "priorityAging"),
      sticky_wait_seconds: seconds(s.stickyWait, "stickyWait"),
      max_tasks: s.maxTasks,
      max_bytes: s.maxBytes,
      dead_letter_queue: s.deadLetterQueue,
      dead_letter_retention_seconds: seconds(s.deadLetterRetention, "deadLetterRetention"),
      keep_step_values: s.keepStepValues,
    };
    const given = new Set(Object.keys(s).map((key) => key.replace(/[A-Z]/g, (c) => `_${c.toLowerCase()}`)));
    const fields = Object.keys(values).filter((field) => given.has(field.replace(/_seconds$/, "")));
    const answer = await this.client.change<{ queue: object }>(
      "PUT",
      `/queues/${part(name)}`,
      { settings: values, fields, etag },
      callOptions(options),
      requires,
    );
    return queueInfo(answer.queue);
  }

  /** Stops dispatch; tasks are still accepted. */
  async pause(name: string, options: CallOptions = {}): Promise<void> {
    checkRequest("queues.pause", options);
    await this.client.change("POST", `/queues/${part(name)}:pause`, {}, options);
  }

  /** Undoes `pause` and `drain`. Holds remain: see `lift`. */
  async resume(name: string, options: CallOptions = {}): Promise<void> {
    checkRequest("queues.resume", options);
    await this.client.change("POST", `/queues/${part(name)}:resume`, {}, options);
  }

  /** Refuses new tasks, and continues to dispatch existing ones. */
  async drain(name: string, options: CallOptions = {}): Promise<void> {
    checkRequest("queues.drain", options);
    await this.client.change("POST", `/queues/${part(name)}:drain`, {}, options);
  }

  /** Deletes the tasks that are currently waiting, and returns their number. */
  async purge(name: string, options: CallOptions = {}): Promise<number> {
    checkPurge(options);
    const path = `/queues/${requiredPart("the queue", name)}:purge`;
    return Number((await this.client.change<{ tasks: string }>("POST", path, {}, options)).tasks);
  }

  /** Deletes a queue with its settings and history. It must have no unfinished tasks. */
  async delete(name: string, options: ConditionalOptions = {}): Promise<void> {
    checkDelete(options);
    const { etag, requires } = conditionOf(options);
    const path = `/queues/${requiredPart("the queue", name)}${query({ etag })}`;
    const { warning } = await this.client.change<{ warning?: string }>(
      "DELETE",
      path,
      {},
      callOptions(options),
      requires,
    );
    if (warning) this.client.link.logger.warn(`rowlock: queue ${name}: ${warning}`);
  }

  /**
   * Keeps tasks from starting, for a `duration` or until `lift`: `hold("sync", { fairKey: "acme" }, { duration: "20m" })`. A hold never
   * shortens an earlier one on the same target. It returns the one that applies, unless that has already ended.
   */
  async hold(name: string, target: HoldTarget, options: HoldOptions = {}): Promise<Hold | undefined> {
    checkHold(options);
    const body = {
      target: apiTarget(target),
      for_seconds: seconds(options.duration, "duration"),
      reason: options.reason,
    };
    const { hold } = await this.#changeKeys<{ hold?: ApiHold | null }>(name, "hold", body, callOptions(options));
    return hold ? holdOf(hold) : undefined;
  }

  /** Ends the hold on one target and closes its circuit breaker. It reports whether the target had either. */
  async lift(name: string, target: HoldTarget, options: CallOptions = {}): Promise<boolean> {
    checkRequest("queues.lift", options);
    return (await this.#changeKeys<{ lifted: boolean }>(name, "lift", { target: apiTarget(target) }, options)).lifted;
  }

  /** Returns the holds of a queue: that on the whole queue, those on kinds, and those on fair keys. */
  async holds(name: string, ...unused: []): Promise<Hold[]> {
    checkNone("queues.holds", unused);
    const found: Hold[] = [];
    for await (const { holds = [], keys } of this.#keyPages(name, { only: "held" }))
      found.push(...[...holds, ...keys.flatMap((k) => k.hold ?? [])].map(holdOf));
    return found;
  }

  /** Returns a queue's open circuit breakers by name: those of all fair keys, or of up to 1,000 kinds. */
  async breakers(name: string, ...unused: []): Promise<Breaker[]> {
    checkNone("queues.breakers", unused);
    const found: ApiBreaker[] = [];
    for await (const { breakers = [], keys } of this.#keyPages(name, { only: "breaker" }))
      found.push(...breakers, ...keys.flatMap((key) => key.breaker ?? []));
    return found.map(breakerOf);
  }

  /**
   * Changes the given limits of a fair key, or of up to 1,000 keys. With `undefined`, the queue's limit for each key applies again. Other
   * keys are unchanged.
   */
  async setKeyLimits(
    name: string,
    fairKey: string | readonly string[],
    limits: KeyLimits,
    options: CallOptions = {},
  ): Promise<void> {
    checkRequest("queues.setKeyLimits", options);
    checkLimits(limits);
    if (Object.keys(limits ?? {}).length === 0)
      throw new RowlockError("invalid", "setKeyLimits needs maxRunning or rate");
    checkRate(limits.rate || undefined);
    const changes = {
      ...("maxRunning" in limits && { max_running: limits.maxRunning ?? 0 }),
      ...("rate" in limits && { rate: rate(limits.rate) ?? {} }),
    };
    const keys = [fairKey].flat().map((key) => ({ fair_key: requireName("fairKey", key), ...changes }));
    await this.#changeKeys(name, "limit", { keys }, options);
  }

  /**
   * Iterates over the fair keys that have pending or running tasks, a hold, their own limits or an open breaker,
   * most pending tasks first. Tasks in a backoff are scheduled, so they are not counted.
   */
  async *keys(name: string, q: KeyQuery = {}): AsyncGenerator<FairKey, void, undefined> {
    for await (const page of this.#keyPages(name, q)) yield* page.keys.map(fairKeyOf);
  }

  async *#keyPages(name: string, q: KeyQuery): AsyncGenerator<KeyPage, void, undefined> {
    checkKeys(q);
    const fair_key = q.fairKey === undefined ? undefined : requireName("fairKey", q.fairKey);
    let cursor: string | undefined;
    do {
      const path = `/queues/${part(requireName("the queue", name))}/keys${query({ only: q.only, fair_key, cursor })}`;
      const page: KeyPage = await this.client.call<KeyPage>("GET", path);
      yield page;
      cursor = page.next_cursor || undefined;
    } while (cursor);
  }

  #changeKeys<T>(name: string, verb: string, body: object, options: CallOptions): Promise<T> {
    const path = `/queues/${part(requireName("the queue", name))}:${verb}`;
    return this.client.change<T>("POST", path, body, options);
  }
}

function fairKeyOf({ hold, max_running, ...rest }: KeyPage["keys"][number]): FairKey {
  const key = { key: "", ...fromApi(rest) } as FairKey;
  return { ...key, ...(max_running && { maxRunning: max_running }), ...(hold && { hold: holdOf(hold) }) };
}

function queueInfo(queue: ApiVersioned & { open_breakers?: { count: number; first: ApiBreaker[] } }): QueueInfo {
  const { declared: _, ...rest } = queue;
  const info = { settings: {}, ...fromApi(rest), ...versionOf(queue) } as unknown as QueueInfo;
  const open = queue.open_breakers;
  if (open) info.openBreakers = { count: open.count, first: open.first.map(breakerOf) };
  return info;
}

function rate(r: Rate | undefined): object | undefined {
  return r && { tasks: r.tasks, per_seconds: seconds(r.per, "per"), burst: r.burst };
}
