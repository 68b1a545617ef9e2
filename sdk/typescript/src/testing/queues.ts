import { type ApiKeyRequest, Holds } from "./holds.js";
import type { ApiNewTask, Stored } from "./records.js";
import { notFound } from "./refusals.js";
import { UNSUPPORTED_ETAG, validateQueue } from "./requests.js";
import type { Route } from "./router.js";

/** The settings of a queue that are interpreted, in the API's form. */
interface ApiSettings extends Pick<ApiNewTask, "max_attempts" | "timeout_seconds" | "ttl_seconds" | "backoff"> {
  max_running?: number;
  key_max_running?: number;
}

/** A SetQueueRequest. A listed field that has no value is reset. */
interface ApiUpdate {
  settings?: Record<string, unknown>;
  fields?: string[];
}

/** The test client, as its queues see it. */
interface QueueHost {
  now(): number;
  tasks(): Iterable<Stored>;
  /** The tasks whose attempts have not been settled. */
  started(): Iterable<Stored>;
  /** A hold has been lifted. Without a key, it covered a kind or the whole queue. */
  lifted(fairKey: string | undefined): void;
}

/** The states that a queue counts. */
const COUNTED = ["pending", "scheduled", "blocked", "running", "dead_letter"];

const KEY_FIELDS = "target for_seconds reason keys";

/** The settings, holds and concurrency limits of the test client's queues. */
export class Queues {
  readonly routes: Route[] = [
    { pattern: "PUT /queues/*", fields: "settings fields", answer: ({ name, body }) => this.#set(name, body) },
    { pattern: "POST /queues/*:hold", fields: KEY_FIELDS, answer: ({ name, body }) => this.holdsOf(name).hold(body) },
    { pattern: "POST /queues/*:limit", fields: KEY_FIELDS, answer: ({ name, body }) => this.holdsOf(name).limit(body) },
    { pattern: "POST /queues/*:lift", fields: KEY_FIELDS, answer: ({ name, body }) => this.#lift(name, body) },
    { pattern: "GET /queues/*/keys", fields: "only fair_key", answer: ({ name, query }) => this.#keys(name, query) },
  ];

  readonly #settings = new Map<string, ApiSettings>();
  readonly #holds = new Map<string, Holds>();

  constructor(private readonly host: QueueHost) {}

  clear(): void {
    this.#settings.clear();
    this.#holds.clear();
  }

  settingsOf(queue: string): ApiSettings {
    return this.#settings.get(queue) ?? {};
  }

  /** Returns the holds of a queue, which it creates if necessary. */
  holdsOf(queue: string): Holds {
    return this.#holds.getOrInsertComputed(queue, () => new Holds(queue, () => this.host.now()));
  }

  /** Returns when the last hold on a task ends, or 0 if it is not held. */
  heldUntil(task: Stored): number {
    return this.#holds.get(task.queue)?.endFor(task) ?? 0;
  }

  /** Reports whether the concurrency limit of a task's queue lets it start. */
  hasRoom({ queue }: Stored): boolean {
    const limit = this.settingsOf(queue).max_running;
    return !limit || this.#runningIn(queue).length < limit;
  }

  /** Reports whether the concurrency limit of a task's fair key lets it start. */
  keyHasRoom({ queue, fair_key }: Stored): boolean {
    if (!fair_key) return true;

    const limit = this.#holds.get(queue)?.maxRunning(fair_key) ?? this.settingsOf(queue).key_max_running;
    return !limit || this.#runningIn(queue).filter((task) => task.fair_key === fair_key).length < limit;
  }

  #set(name: string, { settings: given = {}, fields = [] }: ApiUpdate): object {
    const changes = Object.fromEntries(fields.map((field) => [field, given?.[field] ?? null]));
    const settings: object = { ...this.settingsOf(name), ...changes };
    validateQueue(name, settings);
    this.#settings.set(name, settings);

    const tasks = this.#tasksOf(name);
    const counts = COUNTED.map((state) => [state, tasks.filter((task) => task.state === state).length]);
    const queue = { name, settings, etag: UNSUPPORTED_ETAG, paused: false, draining: false };
    return { queue: { ...queue, ...Object.fromEntries(counts) } };
  }

  #lift(queue: string, request: ApiKeyRequest): object {
    this.#checkExists(queue);
    const response = this.holdsOf(queue).lift(request);
    this.host.lifted(request.target?.fair_key);
    return response;
  }

  #keys(queue: string, query: URLSearchParams): object {
    this.#checkExists(queue);
    return this.holdsOf(queue).list(this.#tasksOf(queue), query);
  }

  #checkExists(queue: string): void {
    const exists = this.#holds.has(queue) || this.#settings.has(queue) || this.#tasksOf(queue).length > 0;
    if (!exists) throw notFound(`there is no queue ${queue}`, "no_such_queue");
  }

  #tasksOf(queue: string): Stored[] {
    return [...this.host.tasks()].filter((task) => task.queue === queue);
  }

  #runningIn(queue: string): Stored[] {
    return [...this.host.started()].filter((task) => task.queue === queue && task.state === "running");
  }
}
