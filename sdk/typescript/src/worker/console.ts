// Copies what handlers write to the console to the output of their tasks.

import { format } from "node:util";
import { currentTask } from "./running.js";

const CONSOLE = ["debug", "info", "log", "warn", "error"] as const;

/** How many workers capture the console, and how to undo it. They share one set of wrappers, so that no line is copied twice. */
let capture: { users: number; restore(): void } | undefined;

/** Copies the console output of handlers to their tasks' output, until the returned function is called. */
export function captureConsole(): () => void {
  capture ??= { users: 0, restore: wrapConsole() };
  const own = capture;
  own.users++;
  return () => {
    if (--own.users > 0) return;
    own.restore();
    capture = undefined;
  };
}

function wrapConsole(): () => void {
  let isActive = true;
  const methods = CONSOLE.map((name) => {
    const write = console[name];
    const wrapper = (...args: unknown[]): void => {
      if (isActive) currentTask()?.output(`${format(...args)}\n`);
      write.apply(console, args);
    };
    console[name] = wrapper;
    return { name, write, wrapper };
  });
  return () => {
    isActive = false;
    // A wrapper that the application has added since then stays.
    for (const { name, write, wrapper } of methods) if (console[name] === wrapper) console[name] = write;
  };
}
