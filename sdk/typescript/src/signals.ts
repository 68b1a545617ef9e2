import { setMaxListeners } from "node:events";

/** Adds an abort listener, and returns a function that removes it. Many calls may share a signal without a warning. */
export function onAbort(signal: AbortSignal | undefined, call: () => void): () => void {
  if (!signal) return () => {};
  try {
    setMaxListeners(0, signal);
  } catch {} // the signals of jsdom and other polyfills have no limit
  signal.addEventListener("abort", call, { once: true });
  return () => signal.removeEventListener("abort", call);
}
