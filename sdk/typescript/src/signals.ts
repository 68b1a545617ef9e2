import { setMaxListeners } from "node:events";
import { RowlockError } from "./errors.js";

/** Adds an abort listener, and returns a function that removes it. Many calls may share a signal without a warning. */
export function onAbort(signal: AbortSignal | undefined, call: () => void): () => void {
  if (!signal) return () => {};
  try {
    setMaxListeners(0, signal);
  } catch {} // the signals of jsdom and other polyfills have no limit
  signal.addEventListener("abort", call, { once: true });
  return () => signal.removeEventListener("abort", call);
}

/** Returns the result of a step that precedes a request, or throws `aborted` as soon as the signal is. The step itself continues. */
export function unlessAborted<T>(signal: AbortSignal | undefined, step: () => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      reject(new RowlockError("aborted", "the call was aborted before it was sent", { cause: signal?.reason }));
    };
    if (signal?.aborted) return abort();

    const forgetSignal = onAbort(signal, abort);
    step().then(resolve, reject).finally(forgetSignal);
  });
}
