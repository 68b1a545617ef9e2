import { hasEnded, type State } from "../info.js";
import { validate } from "../validation.js";
import { type ApiNewTask, byId, type Stored } from "./records.js";
import { notAllowed, notFound } from "./refusals.js";
import { unsupported } from "./requests.js";
import type { Route } from "./router.js";

const EVENTS = ["on_success", "on_death", "on_complete"] as const;
type Event = (typeof EVENTS)[number];

/** A CreateBatchRequest. */
interface ApiNewBatch extends Partial<Record<Event, ApiNewTask>>, Pick<ApiNewTask, "added_by"> {
  idle_timeout_seconds?: number;
}

interface Callback {
  task: ApiNewTask;
  /** It is undefined until the callback is enqueued. */
  taskId?: string;
}

/** The test client, as its batches see it. */
interface BatchHost {
  now(): number;
  nextId(): string;
  find(id: string): Stored | undefined;
  /** Stores the task of a callback. */
  add(task: ApiNewTask): Stored;
}

/** One batch. Invariant: `#counts` has the number of its members in each state. */
class Batch {
  state: "open" | "closed" | "ended" = "open";
  /** They include the existing tasks that unique keys returned in place of new members. */
  readonly members = new Set<Stored>();
  readonly callbacks = new Map<Event, Callback>();
  /** The task whose handler created it. */
  readonly creator: string | undefined;
  /** In milliseconds, or Infinity. */
  readonly idleTimeout: number;
  readonly #counts = new Map<State, number>();

  constructor(
    readonly id: string,
    request: ApiNewBatch,
    /** When a member was last added or ended. */
    public activeAt: number,
  ) {
    this.creator = request.added_by?.task_id;
    this.idleTimeout = (Number(request.idle_timeout_seconds) || Number.POSITIVE_INFINITY) * 1000;
    for (const event of EVENTS) {
      const task = request[event];
      if (task) this.callbacks.set(event, { task });
    }
  }

  get haveAllEnded(): boolean {
    return this.count("completed", "cancelled", "dead_letter") === this.members.size;
  }

  get haveAllCompleted(): boolean {
    return this.count("completed") === this.members.size;
  }

  count(...states: State[]): number {
    return states.reduce((sum, state) => sum + (this.#counts.get(state) ?? 0), 0);
  }

  addToCount(state: State, change: number): void {
    this.#counts.set(state, this.count(state) + change);
  }

  /** Returns the state of a callback, or undefined if the batch has none for the event. */
  stateOf(event: Event): "waiting" | "enqueued" | "never" | undefined {
    const callback = this.callbacks.get(event);
    if (!callback) return undefined;
    if (callback.taskId !== undefined) return "enqueued";
    if (event === "on_success" && this.count("cancelled") > 0) return "never";
    if (event === "on_death" && this.state === "ended") return "never";
    return "waiting";
  }
}

/** The batches of the test client. */
export class Batches {
  readonly routes: Route[] = [
    {
      pattern: "POST /batches",
      fields: "name on_success on_death on_complete idle_timeout_seconds added_by",
      answer: ({ body }) => this.#response(this.#create(body)),
    },
    { pattern: "GET /batches/*", answer: ({ name }) => this.#response(this.#get(name)) },
    { pattern: "POST /batches/*:close", answer: ({ name }) => this.#response(this.#close(name)) },
  ];

  readonly #byId = new Map<string, Batch>();
  readonly #byMember = new Map<Stored, Batch[]>();

  constructor(private readonly host: BatchHost) {}

  clear(): void {
    this.#byId.clear();
    this.#byMember.clear();
  }

  /** Throws unless a task's batch takes it. A closed batch takes tasks only from the handler of a member, which includes children. */
  admit({ batch_id, added_by }: ApiNewTask, { isChild }: { isChild: boolean }): void {
    if (!batch_id) return;

    const batch = this.#get(batch_id);
    const adder = this.host.find(added_by?.task_id ?? "");
    const isByMember = isChild || (adder?.state === "running" && batch.members.has(adder));
    if (batch.state !== "open" && !isByMember) throw notAllowed(`batch ${batch_id} is closed`, "batch_closed");
  }

  /** Adds a new task to the batch that it names, if any. */
  added(task: Stored): void {
    if (!task.batch_id) return;

    const batch = this.#get(task.batch_id);
    batch.activeAt = this.host.now();
    this.#join(batch, task);
  }

  /** Lets the holder of a unique key stand in for a new member, if it is unfinished or an earlier attempt of the caller added it. */
  returned(holder: Stored, { batch_id, added_by }: ApiNewTask): void {
    const creator = this.#byId.get(holder.batch_id ?? "")?.creator;
    const isOfEarlierAttempt = added_by !== undefined && added_by.task_id === creator;
    if (batch_id && (!hasEnded(holder.state) || isOfEarlierAttempt)) this.#join(this.#get(batch_id), holder);
  }

  /** Counts a task whose state has changed. */
  moved(task: Stored, before: State): void {
    for (const batch of this.#byMember.get(task) ?? []) {
      batch.addToCount(before, -1);
      batch.addToCount(task.state, 1);
    }
  }

  ended(task: Stored): void {
    for (const batch of this.#byMember.get(task)?.sort(byId) ?? []) this.#callBack(batch);
  }

  deleted(task: Stored): void {
    for (const batch of this.#byMember.get(task) ?? []) {
      batch.members.delete(task);
      batch.addToCount(task.state, -1);
    }
  }

  #create(request: ApiNewBatch): Batch {
    for (const task of EVENTS.flatMap((event) => request[event] || [])) validate(task);

    const batch = new Batch(this.host.nextId(), request, this.host.now());
    this.#byId.set(batch.id, batch);
    return batch;
  }

  #get(id: string): Batch {
    const batch = this.#byId.get(id);
    if (!batch) throw notFound(`there is no batch ${id}`, "no_such_batch");

    const isIdle = batch.haveAllEnded && this.host.now() - batch.activeAt >= batch.idleTimeout;
    if (batch.state === "open" && isIdle) throw unsupported("a batch that is closed by its idle_timeout_seconds");
    return batch;
  }

  #close(id: string): Batch {
    const batch = this.#get(id);
    if (batch.state === "open") batch.state = "closed";
    this.#callBack(batch);
    return batch;
  }

  #join(batch: Batch, task: Stored): void {
    if (batch.members.has(task)) return;
    batch.members.add(task);
    batch.addToCount(task.state, 1);
    this.#byMember.getOrInsert(task, []).push(batch);
  }

  /** Enqueues the callbacks that are due. */
  #callBack(batch: Batch): void {
    batch.activeAt = this.host.now();
    const isOver = batch.state !== "open" && batch.haveAllEnded;
    const hasSucceeded = batch.haveAllCompleted;
    if (batch.count("dead_letter") > 0) this.#enqueue(batch, "on_death");
    if (!isOver) return;

    batch.state = "ended";
    if (hasSucceeded) this.#enqueue(batch, "on_success");
    this.#enqueue(batch, "on_complete");
  }

  #enqueue(batch: Batch, event: Event): void {
    const callback = batch.callbacks.get(event);
    if (!callback || callback.taskId !== undefined) return;
    callback.taskId = this.host.add({ ...callback.task, callback_of: batch.id, callback: event }).id;
  }

  #response(batch: Batch): object {
    const message: Record<string, unknown> = {
      id: batch.id,
      state: batch.state,
      total: batch.members.size,
      waiting: batch.count("scheduled", "blocked", "pending"),
      running: batch.count("running"),
      completed: batch.count("completed"),
      cancelled: batch.count("cancelled"),
      dead_letter: batch.count("dead_letter"),
      deleted: 0,
    };
    for (const [event, { task, taskId = "" }] of batch.callbacks) {
      message[event] = { state: batch.stateOf(event), task_id: taskId, queue: task.queue, kind: task.kind };
    }
    if (batch.state === "ended" && batch.haveAllEnded) Object.assign(message, this.#outcomeOf(batch));
    return { batch: message };
  }

  /** A batch has failed if a callback is a dead letter, or if a member keeps its `on_success` from running. */
  #outcomeOf(batch: Batch): { outcome: string; failed_task_id: string | undefined } {
    const onSuccess = batch.stateOf("on_success");
    const members = onSuccess === "waiting" ? [...batch.members].sort(byId) : [];
    const callbacks = [...batch.callbacks.values()].map(({ taskId = "" }) => this.host.find(taskId));
    const dead = [...members, ...callbacks].find((task) => task?.state === "dead_letter");
    if (dead || onSuccess === "never") return { outcome: "failed", failed_task_id: dead?.id };
    return { outcome: batch.haveAllCompleted ? "succeeded" : "incomplete", failed_task_id: undefined };
  }
}
