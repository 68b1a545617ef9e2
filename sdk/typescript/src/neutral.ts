import { AsyncResource } from "node:async_hooks";

/** The asynchronous context in which the SDK was loaded. */
const neutral = new AsyncResource("rowlock");

/** Runs a function without the caller's request, task or trace. */
export function outsideRequests<T>(run: () => T): T {
  return neutral.runInAsyncScope(run);
}
