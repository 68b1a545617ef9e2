// The SDK's timers and clocks. They talk to real servers, so they keep running while a test has replaced the global ones with fakes.
import * as hooks from "node:perf_hooks";
import * as timers from "node:timers";
import { runInNewContext } from "node:vm";

/** Returns a timer function. If Vitest or Sinon replaced it before this module was loaded, the fake's clock has the original. */
function real<F extends object>(current: F, name: string): F {
  return (current as { clock?: Record<string, F> }).clock?.[`_${name}`] ?? current;
}

export const setTimeout = real(timers.setTimeout, "setTimeout");
export const clearTimeout = real(timers.clearTimeout, "clearTimeout");
export const setInterval = real(timers.setInterval, "setInterval");
export const clearInterval = real(timers.clearInterval, "clearInterval");
export const setImmediate = real(timers.setImmediate, "setImmediate");

/** The monotonic clock, in milliseconds. */
export const performance: { now(): number } = { now: hooks.performance.now.bind(hooks.performance) };

let dateNow: (() => number) | undefined;

/** Returns what `Date.now` returns on other threads. Only a new context is certain to have the original `Date`. */
export function wallClock(): number {
  dateNow ??= runInNewContext("Date.now") as () => number;
  return dateNow();
}
