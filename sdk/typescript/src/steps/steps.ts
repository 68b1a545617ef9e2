import { type Duration, milliseconds } from "../duration.js";
import { RowlockError } from "../errors.js";
import type { TaskOptions } from "../options.js";
import { type AnyTaskType, type NewTask, type PayloadArgs, type TaskType, task } from "../task.js";
import { currentTrace } from "../trace.js";
import { optionCheck } from "../unknown-options.js";
import { contentOf } from "../values/json.js";
import { decodeRecorded } from "../values/recorded.js";
import { decodeResult, type StandardSchema, validateDecoded } from "../values/schema.js";
import { Permanent } from "../worker/outcome.js";
import type { Flow } from "./flow.js";
import { type Child, EntryHandle, type Handle, type Handles, type Results } from "./handles.js";
import { Retries, type StepOptions } from "./retries.js";
import { flowOf } from "./scope.js";
import type { StepKind, Write } from "./store.js";

/** A value that a handler can overwrite, such as the position of a long loop. */
export interface Checkpoint<T> {
  /** The last value that was saved, or the initial one. */
  readonly value: T;
  /**
   * Resolves when the value is durable. If the handler has been told to stop, it saves the value and then throws `Stopped`.
   *
   * `forget` removes the entries whose names start with a prefix, so that an endless loop stays within the journal's limits and can reuse
   * the names. It keeps this checkpoint, and signals that this attempt has not waited for.
   */
  save(value: T, options?: { forget?: string | undefined }): Promise<void>;
}

/** How to wait for a signal. */
export interface SignalOptions<Payload> {
  /** Counted from the first wait, not from each attempt. Default: none. */
  timeout?: Duration | undefined;
  /** Validates the payload, and restores its dates, bigints and bytes. A mismatch is a permanent error. */
  schema?: StandardSchema<unknown, Payload> | undefined;
}

/**
 * The durable steps of the task whose handler is calling. The handler starts from the top at each attempt, and finds recorded work by its
 * name. Each name can be used once per attempt and kind.
 *
 * A call that has to wait never returns: the task is suspended, and the handler starts again when it can continue.
 */
export interface Steps {
  /**
   * Returns the recorded value of a step, or runs `fn` and resolves when its value is durable. `fn` runs at least once, and never again
   * once it is recorded. It receives the step's idempotency key.
   */
  step<T>(name: string, fn: (idempotencyKey: string) => T, options?: StepOptions): Promise<Awaited<T>>;
  /** Returns a key that is the same in every attempt of a step, for systems that deduplicate requests. */
  idempotencyKey(name: string): string;
  /** Loads a checkpoint. */
  checkpoint<T>(name: string, initial: T): Promise<Checkpoint<T>>;
  /** Suspends the task for a duration. */
  sleep(name: string, duration: Duration): Promise<void>;
  /** Waits for a signal, which may already have arrived, and returns its payload. It throws `SignalTimeout` after the timeout. */
  wait<Payload = unknown>(name: string, timeout?: Duration | SignalOptions<Payload>): Promise<Payload>;
  /** Like `sleep`, but returns a handle without waiting. */
  timer(name: string, duration: Duration): Promise<Handle<void, "sleep">>;
  /** Like `wait`, but returns a handle without waiting. */
  signal<Payload = unknown>(
    name: string,
    timeout?: Duration | SignalOptions<Payload>,
  ): Promise<Handle<Payload, "signal">>;
  /** Enqueues a child exactly once, by default in its parent's queue. Concurrent calls share requests. */
  spawn<Result>(name: string, task: NewTask<Result>): Promise<Child<Result>>;
  spawn<Input, Payload, Result>(
    name: string,
    type: TaskType<Input, Payload, Result>,
    ...args: PayloadArgs<Input>
  ): Promise<Child<Result>>;
  spawn(name: string, kind: string, payload?: unknown, options?: TaskOptions): Promise<Child>;
  /** Waits until all handles are ready. It returns their results, or throws the first failure in the list. */
  all<const List extends Handles>(handles: List): Promise<Results<List>>;
  /** Returns the handle that became ready first, and records it as a step. The other handles are cancelled unless `keep` is set. */
  first<const List extends Handles>(
    name: string,
    handles: List,
    options?: { keep?: boolean | undefined },
  ): Promise<Awaited<List[number]>>;
}

const checkSignal = optionCheck<SignalOptions<unknown>>("a signal", { timeout: true, schema: true });
const checkSave = optionCheck("save", { forget: true });
const checkFirst = optionCheck("first", { keep: true });

function keyOf(flow: Flow, name: string): string {
  return `${flow.owner.task.id}/${name}`;
}

async function step(name: string, fn: (idempotencyKey: string) => unknown, options?: StepOptions): Promise<unknown> {
  const flow = flowOf();
  const { journal, failures } = flow;
  const operation = async (): Promise<unknown> => {
    const entry = journal.claim("step", name);
    const retries = options && Retries.of(flow, name, options);
    if (entry?.state === "done") return journal.value(entry);
    if (entry && retries) await retries.due(entry);
    try {
      if (typeof fn !== "function") throw new Permanent(`step "${name}" needs a function, as in () => work()`);
      const replayed = entry && !retries && failures.replay(entry);
      if (replayed) throw replayed;
      journal.throwIfStopped();
      const start = performance.now();
      let result: unknown;
      try {
        result = await flow.call(name, () => fn(keyOf(flow, name)));
      } catch (e) {
        if (!retries) failures.add(name, e, secondsSince(start), journal.store.stopped);
        if (journal.store.stopped) journal.abort(e);
        if (retries) return retries.fail(e, secondsSince(start)); // not awaited, so the name stays in use
        throw e;
      }
      const value = journal.encode("step", name, result);
      const replaced = retries ? retries.entries() : entry && [entry];
      await journal.write({ kind: "step", name, value, seconds: secondsSince(start) }, replaced);
      return decodeRecorded(value);
    } catch (e) {
      journal.release("step", name);
      throw e;
    }
  };
  return await flow.run(operation, name);
}

function secondsSince(start: number): number {
  return Math.round((performance.now() - start) * 1e3) / 1e6;
}

async function checkpoint(name: string, initial: unknown): Promise<Checkpoint<unknown>> {
  const flow = flowOf();
  const { journal } = flow;
  return flow.run(async () => {
    const entry = journal.claim("checkpoint", name);
    let revision = Number(entry?.revision ?? 0);
    let saved = revision;
    let sent = entry && (await journal.open(entry));
    const cursor = {
      value: decodeRecorded(sent ?? journal.encode("checkpoint", name, initial)),
      async save(next: unknown, options: { forget?: string | undefined } = {}): Promise<void> {
        checkSave(options, console);
        const value = journal.encode("checkpoint", name, next);
        // An unchanged value keeps its revision, so that it is not progress. The server cannot compare encrypted values.
        const own = sent && Buffer.compare(sent, value) === 0 ? revision : ++revision;
        sent = value;
        await flow.run(async () => {
          await journal.save(name, value, own, options.forget);
          if (own > saved) [saved, cursor.value] = [own, decodeRecorded(value)];
          journal.throwIfStopped();
        });
      },
    };
    return cursor;
  });
}

/** Returns the handle of an entry. `fields` is called if the entry has to be written. */
function start(
  flow: Flow,
  kind: StepKind,
  name: string,
  fields: () => Write | Promise<Write>,
  decode: (bytes: Uint8Array) => unknown,
): Promise<EntryHandle> {
  return flow.run(async () => {
    const { journal } = flow;
    const entry = journal.claim(kind, name);
    try {
      // Writing a signal that arrived early records where the handler reached it.
      if (entry?.kind === "signal" && !entry.position) await journal.write({ kind, name, ...(await fields()) });
      return new EntryHandle(flow, entry ?? (await journal.write({ kind, name, ...(await fields()) })), decode);
    } catch (e) {
      journal.release(kind, name);
      throw e;
    }
  });
}

/** Makes an error in the handler's arguments permanent. */
function permanent(e: unknown): never {
  throw RowlockError.is(e, "invalid") ? new Permanent(e) : e;
}

function secondsOf(duration: Duration, what: string): number {
  try {
    return milliseconds(duration, what) / 1000;
  } catch (e) {
    permanent(e);
  }
}

async function timer(name: string, duration: Duration): Promise<EntryHandle> {
  const seconds = secondsOf(duration, `sleep "${name}"`);
  const nothing = (): void => {};
  return start(flowOf(), "sleep", name, () => ({ seconds }), nothing);
}

async function signal(name: string, given: Duration | SignalOptions<unknown> = {}): Promise<EntryHandle> {
  const options = typeof given === "object" && given !== null ? given : { timeout: given };
  checkSignal(options, console);
  const { timeout, schema } = options;
  // To the server, 0 means no timeout.
  const seconds = timeout === undefined ? 0 : Math.max(secondsOf(timeout, `the timeout of signal "${name}"`), 0.001);
  const decode = (bytes: Uint8Array): Promise<unknown> =>
    validateDecoded(schema, contentOf(bytes), `the payload of signal "${name}"`, bytes).catch(permanent);
  return start(flowOf(), "signal", name, () => ({ seconds }), decode);
}

async function spawn(
  name: string,
  what: NewTask | AnyTaskType | string,
  payload?: unknown,
  options: TaskOptions = {},
): Promise<EntryHandle> {
  const flow = flowOf();
  const given = typeof what === "string" ? task<unknown>(what) : what;
  if (typeof given !== "object" || given === null) throw new Permanent(`child "${name}" needs a task type or a kind`);
  const child = "type" in given ? given : { type: given, payload, options };
  const { task: parent } = flow.owner;
  const encode = async (): Promise<Write> => {
    const own = (option: "queue" | "traceContext") => child.options[option] ?? child.type.options[option];
    const queue = own("queue") ?? parent.queue;
    const traceContext = own("traceContext") ?? currentTrace() ?? parent.traceContext;
    const task = { ...child, options: { ...child.options, queue, traceContext } };
    return { child: await flow.journal.store.encodeChild(task).catch(permanent) };
  };
  // The payload is copied before the first await, unless the child is known to exist.
  const encoded = flow.journal.get("child", name) ? undefined : encode();
  encoded?.catch(() => {});
  const decode = (bytes: Uint8Array): Promise<unknown> => decodeResult(child.type.result, bytes);
  return start(flow, "child", name, () => encoded ?? encode(), decode);
}

/** Durable steps, for use in handlers. */
export const steps = {
  step,
  idempotencyKey: (name: string) => keyOf(flowOf(), name),
  checkpoint,
  sleep: async (name: string, duration: Duration) => (await timer(name, duration)).result(),
  wait: async (name: string, timeout?: Duration | SignalOptions<unknown>) => (await signal(name, timeout)).result(),
  timer,
  signal,
  spawn,
  all: async (handles: Handles) => EntryHandle.all(flowOf(), await Promise.all(handles)),
  first: async (name: string, handles: Handles, options: { keep?: boolean } = {}) => {
    checkFirst(options, console);
    return EntryHandle.first(flowOf(), name, await Promise.all(handles), options.keep === true);
  },
} satisfies Record<keyof Steps, unknown> as unknown as Steps;
