// Finds a sandboxed handler in its module.
import { type AnyHandledTask, type Handler, task } from "../task.js";

/** The property of a handler that says where its sandbox loads it from. */
export const SANDBOX = Symbol.for("rowlock.sandbox");

/** Where a handler is. */
export interface HandlerLocation {
  /** A file URL. */
  module: string;
  kind: string;
  /** The task has schemas, which only the module can supply. */
  needsSchemas: boolean;
}

type Exports = Record<string, unknown>;

/** Returns the exported task of the kind, or else a task for the function that is the default export. */
export function findHandler(exports: Exports, { module, kind, needsSchemas }: HandlerLocation): AnyHandledTask {
  // The exports of a CommonJS module are nested in `default`.
  const nested = (exports.default ?? {}) as Exports;
  const exported = [...Object.values(exports), ...Object.values(nested)];
  const type = exported.find((value) => runsKind(value, kind));
  if (type) return type;

  const handler = [exports.default, nested.default].find((value) => typeof value === "function");
  if (handler && !needsSchemas) return task(kind, handler as Handler<unknown, unknown>);

  const rest = needsSchemas ? ", so that the sandbox has its schemas" : " or a default function";
  throw new Error(`${module} must export handle(type, handler) for kind ${JSON.stringify(kind)}${rest}`);
}

/** Reports whether a value is a task of a kind whose handler does the work itself, without another sandbox. */
function runsKind(value: unknown, kind: string): value is AnyHandledTask {
  const type = value as Partial<AnyHandledTask> | undefined;
  return type?.kind === kind && typeof type.handler === "function" && !(SANDBOX in type.handler);
}
