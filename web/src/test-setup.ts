// Runs before each file of unit tests.

import { afterAll } from "vitest";

// Modules keep timers for as long as the page lives, such as the one that opens the live stream. After the last test, such a timer could
// fire when the environment has already removed the document.
const timers: ReturnType<typeof setTimeout>[] = [];
globalThis.setTimeout = new Proxy(setTimeout, {
  apply(start, self, args) {
    const timer = Reflect.apply(start, self, args);
    timers.push(timer);
    return timer;
  },
});

afterAll(() => {
  for (const timer of timers) clearTimeout(timer);
});
