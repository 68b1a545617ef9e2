import { Failure } from "../http";
import type { TaskResult } from "../schema";

/** Returns the result of a request for one task. It throws if the task was refused. */
export function onlyResult<T extends Pick<TaskResult, "error">>({ results: [result] }: { results: T[] }): T | undefined {
  if (result?.error) throw new Failure(result.error.message, 0, result.error.reason);
  return result;
}
