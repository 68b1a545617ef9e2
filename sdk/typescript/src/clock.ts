// The SDK's timers and clocks. They talk to real servers, so they keep running while a test has replaced the global ones with fakes.
import * as hooks from "node:perf_hooks";
import * as timers from "node:timers";
import { runInNewContext } from "node:vm";

/** Returns a timer function. If Vitest or Sinon replaced it before this module was loaded, the fake's clock has the original. */
function real<F extends object>(current: F, name: string): F {
  return (current as { clock?: Record<string, F> }).clock?.[`_${name}`] ?? current;
}

/** The longest delay of a timer, in milliseconds. Node.js stores it in 32 signed bits, and fires a longer timer at once. */
export const LONGEST_TIMER = 2 ** 31 - 1;

export const setTimeout = real(timers.setTimeout, "setTimeout");
export const clearTimeout = real(timers.clearTimeout, "clearTimeout");
export const setInterval = real(timers.setInterval, "setInterval");
export const clearInterval = real(timers.clearInterval, "clearInterval");
export const setImmediate = real(timers.setImmediate, "setImmediate");

/**
 * Calls back once after a delay by the real timers or by a test's fake ones, whichever is first. It is for a limit on a handler's own
 * work, which fake timers speed up. It returns a function that cancels it.
 */
export function afterHandlerTime(delay: number, callback: () => void): () => void {
  const { setTimeout: setFake, clearTimeout: clearFake } = globalThis;
  let isOver = false;
  const cancel = (): void => {
    isOver = true;
    clearTimeout(timer);
    if (fake !== undefined) clearFake(fake);
  };
  const fire = (): void => {
    if (isOver) return;
    cancel();
    callback();
  };
  const timer = setTimeout(fire, delay);
  // A test can run all fake timers at once. Work that was due earlier must settle first.
  const fake = setFake === setTimeout ? undefined : setFake(() => setImmediate(fire), delay);
  return cancel;
}

/** The monotonic clock, in milliseconds. */
export const performance: { now(): number } = { now: hooks.performance.now.bind(hooks.performance) };

let dateNow: (() => number) | undefined;

/** Returns what `Date.now` returns on other threads. Only a new context is certain to have the original `Date`. */
export function wallClock(): number {
  dateNow ??= runInNewContext("Date.now") as () => number;
  return dateNow();
}
