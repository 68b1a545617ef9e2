// Calls that change a list of tasks.
import { inspect } from "node:util";
import type { ApiClient } from "./api-client.js";
import type { CallOptions } from "./call.js";
import { chunkEnd, derivedId } from "./enqueue/chunks.js";
import { type ApiError, errorOf, messageOf, RowlockError } from "./errors.js";

/** The result for one task of a request that changes several. */
export interface Change {
  id: string;
  /** The ID of the new task, if a retry created one. */
  newId?: string;
  error?: RowlockError;
}

/** The options of `retry` and `correct`. */
export interface RetryOptions extends CallOptions {
  /** False retries a task that has an unmet dependency, or a failure task whose original is not a dead letter. */
  keepDependencies?: boolean | undefined;
  /** False runs a completed task again, which is otherwise refused. True also refuses a cancelled task. */
  unfinishedOnly?: boolean | undefined;
}

/** The options of `retryFromStep` and `retryOnlyStep`. */
export interface StepRetryOptions extends RetryOptions {
  /** Keeps the signals that the task received after the step, or discards them to wait for new ones. Without it, such a task is refused. */
  signals?: "keep" | "discard" | undefined;
}

/** Returns the fields that override the retry guard. Only false does, and not any value that is falsy. */
export function retryGuard(options: RetryOptions): object {
  const { keepDependencies, unfinishedOnly } = options ?? {};
  for (const [name, value] of Object.entries({ keepDependencies, unfinishedOnly })) {
    if (value !== undefined && typeof value !== "boolean")
      throw new RowlockError("invalid", `${name} must be true or false, not ${inspect(value)}`);
  }
  return { keep_dependencies: keepDependencies, unfinished_only: unfinishedOnly };
}

/**
 * The JSON of one request, whose base64 then stays within the servers' 5 MiB. A retry under the same request ID must be divided in the
 * same way, so this limit cannot change.
 */
const MAX_BYTES = 6 << 20;

/** Sends one request. */
export async function changeTasks(
  client: ApiClient,
  verb: string,
  body: object,
  options: CallOptions,
): Promise<Change[]> {
  type Answer = { results: { id: string; new_id: string; error: ApiError | null }[] };
  const { results } = await client.change<Answer>("POST", `/tasks:${verb}`, body, options);
  return results.map((r) => ({
    id: r.id,
    ...(r.new_id && { newId: r.new_id }),
    ...(r.error?.code && { error: errorOf(r.error) }),
  }));
}

/** Throws the error of a call that was given one task, where nobody would look for it in a list. */
export function orThrow(changes: Change[]): Change[] {
  if (changes[0]?.error) throw changes[0].error;
  return changes;
}

/** A change of a list of tasks. */
export interface ListChange<T> {
  /** The custom method of the route, such as `cancel`. */
  verb: string;
  list: readonly T[];
  /** Returns the body of the request for a part of the list. */
  bodyOf(part: T[]): object;
}

/** Sends a list in as many requests as it needs, one after another. An empty list needs none. */
export async function changeList<T>(
  client: ApiClient,
  { verb, list, bodyOf }: ListChange<T>,
  { signal, requestId }: CallOptions,
): Promise<Change[]> {
  const changes: Change[] = [];
  let from = 0;
  while (from < list.length) {
    const to = chunkEnd(list, from, { maxBytes: MAX_BYTES, sizeOf: (item) => JSON.stringify(item).length });
    const options = { signal, requestId: from === 0 ? requestId : derivedId(requestId, `/${from}`) };
    try {
      const results = await changeTasks(client, verb, bodyOf(list.slice(from, to)), options);
      changes.push(...results);
    } catch (cause) {
      if (from === 0) throw cause;
      // Any other code would promise that nothing was applied.
      const message = `${verb} failed after the first ${from} of ${list.length} tasks: ${messageOf(cause)}`;
      throw new RowlockError("unknown_outcome", message, { cause });
    }
    from = to;
  }
  return changes;
}
