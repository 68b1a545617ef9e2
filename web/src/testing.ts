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

/** Returns JSON with unusual spellings, in one of several layouts. Exactly one value is the number 4711 or has the word BAD. */
export function generatedJSON(random: (n: number) => number): string {
  const pick = <T>(items: T[]) => items[random(items.length)] as T;
  const parts = [..."a.[},: ü🎉\u2028", ...String.raw`\n \r\n \r \t \" \\ \/ \u00eb \ud83c\udf89`.split(" ")];
  const text = () => Array.from({ length: random(5) }, () => pick(parts)).join("");
  const irregular = () => pick(["", " ", "\t", "\n", "\r\n", "\r"]);
  const space = pick([() => "", () => " ", () => "\r\n  ", irregular]);
  const container = (values: string[]) => {
    const isArray = random(2) === 0;
    const members = values.map((v, i) => (i ? `,${space()}` : "") + (isArray ? v : `"${text()}${i}":${space()}${v}`));
    return isArray ? `[${members.join("")}]` : `{${members.join("")}}`;
  };
  const scalar = () => pick([`"${text()}"`, "9007199254740993", "1.10", "-0", "1E+400", "true", "null"]);
  const others = (depth: number): string[] =>
    Array.from({ length: random(3) }, () => (depth > 0 && random(2) ? container(others(depth - 1)) : scalar()));
  let json = random(3) ? `"${text()}BAD${text()}"` : "4711";
  for (let depth = random(4); depth > 0; depth--) json = container([...others(2), json, ...others(2)]);
  return json + pick(["", "\n", "\r\n"]);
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
