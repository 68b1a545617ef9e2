// Turns a task that has ended into the value or the error of `Client.result`.
import { type ApiTask, resultOf, taskInfo } from "../api-task.js";
import type { Codec } from "../codec.js";
import { RowlockError } from "../errors.js";
import type { TaskError, TaskInfo } from "../info.js";
import { decodeResult, type StandardSchema, validateDecoded } from "../values/schema.js";
import { errorTypeIn } from "../worker/error-type.js";

/** The schemas with which a result is read. */
export interface ResultSchemas {
  /** The caller has passed it, so the result must match it. */
  required: StandardSchema | undefined;
  /** That of the receipt. It only restores the types that JSON lacks. */
  expected: StandardSchema | undefined;
}

/** Returns the result of a task that has completed. For any other end, it throws `task_failed`. */
export async function resultOrThrow(codec: Codec, ended: ApiTask, schemas: ResultSchemas): Promise<unknown> {
  if (ended.state !== "completed") throw taskFailed(await taskInfo(codec, ended));

  const { value, bytes } = await resultOf(codec, ended);
  if (schemas.required) return validateDecoded(schemas.required, value, `the result of task ${ended.id}`, bytes);
  if (schemas.expected && bytes) return decodeResult(schemas.expected, bytes);
  return value;
}

function taskFailed(task: TaskInfo): RowlockError {
  const { id, state, reason } = task;
  const message = lastError(task)?.message;
  const summary = `task ${id} is ${state} (${reason ?? "no reason"})`;
  return new RowlockError("task_failed", message ? `${summary}: ${message}` : summary, {
    reason,
    errorType: mayHaveFailedInHandler(task) ? errorTypeIn(message) : undefined,
    cause: task,
  });
}

/** Returns the error with which a task has ended. A task can give up while it retries a step. */
function lastError({ errors, stepErrors, reason }: TaskInfo): TaskError | undefined {
  const ofTask = errors.at(-1);
  const ofStep = reason === "expired" ? stepErrors?.at(-1) : undefined;
  if (!ofTask || !ofStep) return ofTask ?? ofStep;
  return ofStep.at > ofTask.at ? ofStep : ofTask;
}

/** Reports whether the last error can be the reason for the task's end. */
function mayHaveFailedInHandler({ reason, giveUpAt }: TaskInfo): boolean {
  const mayHaveGivenUp = reason === "expired" && giveUpAt !== undefined;
  return reason === "failed" || reason === "attempts_exhausted" || mayHaveGivenUp;
}
