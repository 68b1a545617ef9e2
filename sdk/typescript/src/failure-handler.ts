import type { Failure } from "./info.js";
import type { FailureTarget } from "./options.js";
import { type AnyTaskType, type HandledTask, task } from "./task.js";
import { checkUnused, optionCheck } from "./unknown-options.js";
import type { StandardSchema } from "./values/schema.js";
import type { RunningTask } from "./worker/running.js";

/** Receives the payload of the dead letter, and a task whose `failure` describes it. */
export type FailureFunction<Payload> = (payload: Payload, task: RunningTask & { readonly failure: Failure }) => unknown;

/** A failure handler, for the option `onFailure` and for a worker. Only the servers enqueue its tasks. */
export interface FailureHandler<Input, Payload> extends HandledTask<Input, Payload, unknown>, FailureTarget<Input> {
  readonly kind: string;
}

/** The settings of a failure handler. Its attempts, timeout and backoff are the defaults of its queue. */
export interface FailureConfig<Input, Payload> {
  /** Default: the queue in which the dead letter failed. */
  queue?: string | undefined;
  /** Its former kinds, after a rename. Tasks that were enqueued before it still name one of them. */
  aliases?: readonly string[] | undefined;
  /** Validates the dead letter's payload. */
  payload?: StandardSchema<Input, Payload> | undefined;
}

const OF_QUEUE = "it has the defaults of its queue, so give it a queue, and change that with 'rowlock queue set'";

const checkConfig = optionCheck<FailureConfig<unknown, unknown>>(
  "a failure handler",
  { queue: true, aliases: true, payload: true },
  { maxAttempts: OF_QUEUE, timeout: OF_QUEUE, backoff: OF_QUEUE },
);

/** Defines a handler that runs each time that a task which names it in `onFailure` becomes a dead letter. */
export function failureHandler<Payload = unknown>(
  kind: string,
  handler: FailureFunction<Payload>,
): FailureHandler<Payload, Payload>;
/** Defines a failure handler with a queue. */
export function failureHandler<Payload = unknown>(
  kind: string,
  config: FailureConfig<Payload, Payload> & { payload?: undefined },
  handler: FailureFunction<Payload>,
): FailureHandler<Payload, Payload>;
/** Defines a failure handler with a payload schema. */
export function failureHandler<Input, Payload>(
  kind: string,
  config: FailureConfig<Input, Payload>,
  handler: FailureFunction<Payload>,
): FailureHandler<Input, Payload>;
export function failureHandler(kind: string, first: unknown, second?: unknown): AnyTaskType & FailureTarget {
  const [config, handler] = typeof first === "function" ? [{}, first] : [first ?? {}, second];
  if (typeof first === "function")
    checkUnused(second, "failureHandler(kind, handler, options)", "pass the options before the handler");
  checkConfig(config);
  const { queue, aliases, payload } = config as FailureConfig<unknown, unknown>;
  const type = task(kind, { queue, aliases, payload }, handler as () => unknown);
  return Object.assign(type, { queue, handlesFailures: true });
}
