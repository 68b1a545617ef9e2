import { aliasesOf } from "./aliases.js";
import { checkTaskOptions, type FailureTarget, ownOptions, type TaskOptions } from "./options.js";
import { checkUnused } from "./unknown-options.js";
import type { AsJson } from "./values/json.js";
import type { StandardSchema } from "./values/schema.js";
import type { RunningTask } from "./worker/running.js";

/** A handler receives the payload and the running task. Its return value is the task's result. */
export type Handler<Payload, Result> = (payload: Payload, task: RunningTask) => Result | Promise<Result>;

/** A task to enqueue, with its kind, payload and options. `of` creates one. */
export interface NewTask<Result = unknown> {
  readonly type: AnyTaskType;
  readonly payload: unknown;
  readonly options: TaskOptions;
  /** Only for type inference; never set. */
  readonly result?: Result;
}

/**
 * A kind of task, with the types of its payload and result.
 *
 * `Input` is what a producer passes, and `Payload` is what the handler receives. They differ if a schema transforms it. `Result` is what
 * the handler returns, and `Received` is what a reader gets. Without a result schema, that is its JSON form.
 */
export interface TaskType<Input, Payload, Result, Received = Result> {
  readonly kind: string;
  /** Its former kinds. */
  readonly aliases?: readonly string[];
  /** The default options of its tasks. */
  readonly options: TaskOptions;
  readonly payload: StandardSchema<Input, Payload> | undefined;
  readonly result: StandardSchema<unknown, Result> | undefined;
  readonly handler: Handler<Payload, Result> | undefined;
  /** Set by `failureHandler`. */
  readonly handlesFailures?: boolean;
  /** Creates a task of this kind, for methods that take several. The payload is copied when the task is enqueued. */
  of(...args: PayloadArgs<Input>): NewTask<Received>;
}

/** A task type with a handler, for a worker. */
export interface HandledTask<Input, Payload, Result, Received = Result>
  extends TaskType<Input, Payload, Result, Received> {
  readonly handler: Handler<Payload, Result>;
}

// biome-ignore lint/suspicious/noExplicitAny: types of payloads are contravariant, and unknown would take none of them
export type AnyTaskType = TaskType<any, any, any>;
// biome-ignore lint/suspicious/noExplicitAny: as above
export type AnyHandledTask = HandledTask<any, any, any>;

/** The payload is optional if its type includes `undefined`. */
export type PayloadArgs<Input> = undefined extends Input
  ? [payload?: Input, options?: TaskOptions]
  : [payload: Input, options?: TaskOptions];

/** The schemas and default options of a kind. */
export interface TaskConfig<Input, Payload, Result> extends TaskOptions {
  /**
   * Up to 32 former kinds, after a rename. A worker also runs their tasks, and their unique keys and request IDs count as those of this
   * kind.
   */
  aliases?: readonly string[] | undefined;
  /** Validates payloads in the producer and in the worker: zod, valibot, arktype or any other Standard Schema. */
  payload?: StandardSchema<Input, Payload> | undefined;
  /** Validates results when they are returned and when they are read. */
  result?: StandardSchema<unknown, Result> | undefined;
  /** The failure handler, which must accept this kind's payload, or its kind. The index keeps it out of the inference of `Input`. */
  onFailure?: FailureTarget<[Input][Input extends unknown ? 0 : never]> | string | undefined;
}

/** The configuration of a kind whose result schema restores the types that JSON lacks. */
type WithResult<Input, Payload, Result> = TaskConfig<Input, Payload, Result> & {
  result: StandardSchema<unknown, Result>;
};

/** Defines a kind of task with its handler, from which the types are inferred. */
export function task<Payload = undefined, Result = void>(
  kind: string,
  handler: Handler<Payload, Result>,
): HandledTask<Payload, Payload, Result, AsJson<Result>>;
/** Defines a kind of task with a result schema and a handler. */
export function task<Payload = undefined, Result = void>(
  kind: string,
  config: WithResult<Payload, Payload, Result> & { payload?: undefined },
  handler: Handler<Payload, Result>,
): HandledTask<Payload, Payload, Result>;
export function task<Input, Payload, Result = void>(
  kind: string,
  config: WithResult<Input, Payload, Result>,
  handler: Handler<Payload, Result>,
): HandledTask<Input, Payload, Result>;
/** Defines a kind of task with options and a handler. */
export function task<Payload = undefined, Result = void>(
  kind: string,
  config: TaskConfig<Payload, Payload, Result> & { payload?: undefined },
  handler: Handler<Payload, Result>,
): HandledTask<Payload, Payload, Result, AsJson<Result>>;
/** Defines a kind of task with a payload schema and a handler. */
export function task<Input, Payload, Result = void>(
  kind: string,
  config: TaskConfig<Input, Payload, Result>,
  handler: Handler<Payload, Result>,
): HandledTask<Input, Payload, Result, AsJson<Result>>;
/** Defines a kind of task with a result schema, but without a handler. */
export function task<Payload = undefined, Result = unknown>(
  kind: string,
  config: WithResult<Payload, Payload, Result>,
): TaskType<Payload, Payload, Result>;
export function task<Input, Payload, Result>(
  kind: string,
  config: WithResult<Input, Payload, Result>,
): TaskType<Input, Payload, Result>;
/** Defines a kind of task without a handler, for producers: `task<Payload, Result>("kind")`. */
export function task<Payload = undefined, Result = unknown>(
  kind: string,
  config?: TaskConfig<Payload, Payload, Result>,
): TaskType<Payload, Payload, Result, AsJson<Result>>;
export function task<Input, Payload, Result>(
  kind: string,
  config?: TaskConfig<Input, Payload, Result>,
): TaskType<Input, Payload, Result, AsJson<Result>>;
export function task(kind: string, first?: unknown, second?: unknown): AnyTaskType {
  const hasConfig = typeof first !== "function";
  if (!hasConfig) checkUnused(second, "task(kind, handler, options)", "pass the options before the handler");
  const config = (hasConfig ? (first ?? {}) : {}) as TaskConfig<unknown, unknown, unknown>;
  const { aliases, payload, result, ...options } = ownOptions(config);
  checkTaskOptions(options);
  const type: AnyTaskType = {
    kind,
    aliases: aliasesOf({ kind, aliases }),
    options,
    payload,
    result,
    handler: (hasConfig ? second : first) as Handler<unknown, unknown> | undefined,
    of: (value?: unknown, more: TaskOptions = {}) => ({ type, payload: value, options: ownOptions(more) }),
  };
  return type;
}

/** Adds a handler to a task type, so that producers need to import only the type. */
export function handle<Input, Payload, Result, Received = Result>(
  type: TaskType<Input, Payload, Result, Received>,
  handler: Handler<Payload, Result>,
): HandledTask<Input, Payload, Result, Received>;
export function handle(type: AnyTaskType, handler: Handler<unknown, unknown>, unused?: unknown): AnyHandledTask {
  checkUnused(unused, "handle(type, handler, options)", "pass the options to task");
  return { ...type, handler };
}
