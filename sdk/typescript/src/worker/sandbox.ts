// Declares handlers that run in child processes. The processes are in sandbox-pool.ts.

import { existsSync } from "node:fs";
import { isAbsolute } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { RowlockError } from "../errors.js";
import type { AnyHandledTask, HandledTask, TaskType } from "../task.js";
import { optionCheck } from "../unknown-options.js";
import { integer } from "./config.js";
import { loadModule } from "./load-module.js";
import type { RunningTask } from "./running.js";
import { findHandler, type HandlerLocation, SANDBOX } from "./sandbox-module.js";

/** Limits and settings of the processes that run a sandboxed handler. */
export interface SandboxOptions {
  /** Replaces a process after this many tasks. */
  maxTasks?: number | undefined;
  /** Replaces a process whose resident memory exceeds this many MiB after a task. On Node.js it also limits the heap. */
  maxMemory?: number | undefined;
  /** Flags for the runtime, such as `["--import", "tsx"]`. Default: those of the worker's process. */
  execArgv?: readonly string[] | undefined;
  /** Environment variables to add to the worker's. */
  env?: Readonly<Record<string, string>> | undefined;
}

/** What `sandboxed` was given. */
export interface SandboxSpec extends SandboxOptions, HandlerLocation {}

const checkOptions = optionCheck<SandboxOptions>("sandboxed", {
  maxTasks: true,
  maxMemory: true,
  execArgv: true,
  env: true,
});

/**
 * Gives a task type a handler that runs in child processes, which the worker kills on a timeout or cancellation.
 *
 * `module` is a file URL or an absolute path. It must export `handle(type, handler)`, or the handler as its default export.
 */
export function sandboxed<Input, Payload, Result, Received = Result>(
  type: TaskType<Input, Payload, Result, Received>,
  module: URL | string,
  options: SandboxOptions = {},
): HandledTask<Input, Payload, Result, Received> {
  checkOptions(options);
  integer("maxTasks", options.maxTasks, 1, Number.MAX_SAFE_INTEGER);
  integer("maxMemory", options.maxMemory, 16, 1 << 20);
  const url = typeof module === "string" && isAbsolute(module) ? pathToFileURL(module).href : String(module);
  if (!url.startsWith("file:")) {
    throw new RowlockError(
      "invalid",
      `sandboxed needs an absolute path or a file URL, such as new URL("${url}", import.meta.url)`,
    );
  }
  const spec: SandboxSpec = {
    ...options,
    module: url,
    kind: type.kind,
    needsSchemas: Boolean(type.payload || type.result),
  };
  // Workers use a SandboxPool instead. This runs in `runTask` and `TestClient.run`, in the test's own process.
  const handler = async (payload: Payload, t: RunningTask): Promise<Result> =>
    findHandler(await loadModule(compiledOrSource(url)), spec).handler(payload, t);
  return { ...type, handler: Object.assign(handler, { [SANDBOX]: spec }) };
}

/** Returns the URL of a module, or of its TypeScript source if only that exists, as under a test runner that compiles in memory. */
function compiledOrSource(url: string): string {
  const source = url.replace(/\.([cm]?)js$/, ".$1ts");
  return [url, source].find((u) => existsSync(fileURLToPath(u))) ?? url;
}

/** @internal Returns what `sandboxed` was given for a task, if anything. */
export function sandboxOf(type: AnyHandledTask): SandboxSpec | undefined {
  return (type.handler as { [SANDBOX]?: SandboxSpec })[SANDBOX];
}

/** @internal Returns a task whose handler a worker runs in its own process, even if it is sandboxed. */
export function inProcess(type: AnyHandledTask): AnyHandledTask {
  return typeof type?.handler === "function" && sandboxOf(type)
    ? { ...type, handler: (payload, t) => type.handler(payload, t) }
    : type;
}
