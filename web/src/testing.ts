// Helpers for unit tests.

import { h, render } from "preact";
import { act } from "preact/test-utils";
import { onTestFinished, vi } from "vitest";

/** Returns a deterministic generator of integers from 0 to below n. */
export function seeded(seed: number): (n: number) => number {
  let state = seed;
  return (n) => {
    state = (state * 48271) % 2147483647;
    return state % n;
  };
}

/** Renders a hook until the test ends. */
export function renderHook<T>(useHook: () => T): { current: T; unmount(): void } {
  const root = document.createElement("div");
  const result = { current: undefined as T, unmount: () => void act(() => render(null, root)) };
  function Probe() {
    result.current = useHook();
    return null;
  }
  void act(() => render(h(Probe, {}), root));
  onTestFinished(result.unmount);
  return result;
}

/** Replaces fetch until the test ends. */
export function stubFetch(respond: (url: string, init: RequestInit) => Response | Promise<Response>) {
  vi.stubGlobal("fetch", async (url: string, init: RequestInit) => respond(url, init));
  onTestFinished(() => void vi.unstubAllGlobals());
}
