import { RowlockError } from "../errors.js";
import { currentTask, type RunningTask, surroundingsOf } from "../worker/running.js";
import { Suspended } from "./errors.js";
import { Flow, type FlowOwner } from "./flow.js";

// A handler may use another copy of this package than its worker.
const SCOPE = Symbol.for("rowlock.steps");

/** Connects an attempt to its steps. Until the handler uses one, it has no other state. */
export class Scope implements FlowOwner {
  /** Undefined until the first journal operation. */
  flow: Flow | undefined;
  /** The handler and middleware calls that have not returned, the innermost last. */
  readonly #calls: ((value: unknown) => void)[] = [];

  constructor(readonly task: RunningTask) {
    (task as { [SCOPE]?: Scope })[SCOPE] = this;
  }

  start(): Flow {
    this.flow ??= new Flow(this, surroundingsOf(this.task).journal());
    return this.flow;
  }

  /** Calls a handler or middleware. If it is abandoned, the result is `Suspended`, so that the middleware around it can return. */
  call(run: () => unknown): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const depth = this.#calls.push(resolve) - 1;
      const leave = (settle: (value: unknown) => void, value: unknown): void => {
        if (this.#calls[depth] === resolve) this.#calls.length = depth;
        settle(value);
      };
      try {
        Promise.resolve(run()).then(
          (value) => leave(resolve, value),
          (error) => leave(reject, error),
        );
      } catch (error) {
        leave(reject, error);
      }
    });
  }

  abandon(): void {
    this.#calls.pop()?.(new Suspended());
  }
}

/** Returns the flow of a task, by default of the one whose handler is calling. */
export function flowOf(task: RunningTask | undefined = currentTask()): Flow {
  const scope = (task as { [SCOPE]?: Scope } | undefined)?.[SCOPE];
  if (scope) return scope.start();
  throw new RowlockError("invalid", "steps can only be used in a task's handler: in a test, call it with runTask");
}
