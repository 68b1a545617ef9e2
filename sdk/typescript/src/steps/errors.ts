import { Permanent, VERDICT } from "../worker/outcome.js";

// Sandboxes throw these errors from their own copy of this package, so `instanceof` checks a brand.
const BRAND = Symbol.for("rowlock.stepError");

function brand(type: abstract new (...args: never[]) => Error, name: string): void {
  Object.defineProperty(type.prototype, BRAND, { value: name });
  Object.defineProperty(type, Symbol.hasInstance, {
    value: (e: unknown) => (e as { [BRAND]?: string } | null | undefined)?.[BRAND] === name,
  });
}

/**
 * The final failure of a step with `maxAttempts`. Its cause is the step's error. Unless it is caught, the task becomes a dead letter. It
 * also replays a failure that was recorded without its error's details.
 */
export class StepFailed extends Error {
  static {
    brand(StepFailed, "StepFailed");
  }
  override readonly name: string = "StepFailed";

  constructor(
    readonly step: string,
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
  }
}

/** @internal Returns the final failure of a step with its own attempts. */
export function finalFailure(step: string, message: string, original: { cause: unknown } | undefined): StepFailed {
  const verdict = new Permanent(`step ${JSON.stringify(step)} is not retried`);
  const error = new StepFailed(step, message, original ?? { cause: verdict });
  return original ? Object.defineProperty(error, VERDICT, { value: verdict }) : error;
}

/** A step's function did not return within the step's `timeout`, or before the task's. */
export class StepTimeout extends Error {
  static {
    brand(StepTimeout, "StepTimeout");
  }
  override readonly name: string = "StepTimeout";

  constructor(
    readonly step: string,
    /** In milliseconds. */
    readonly timeout: number,
  ) {
    super(`step ${JSON.stringify(step)} timed out after ${Math.round(timeout) / 1000} s`);
  }
}

/** The task was cancelled with a grace period. The handler may compensate with further steps, and should then rethrow this error. */
export class TaskCancelled extends Error {
  static {
    brand(TaskCancelled, "TaskCancelled");
  }
  override readonly name: string = "TaskCancelled";

  constructor() {
    super("the task was cancelled");
  }
}

/** A signal did not arrive in time. Unless it is caught, the task becomes a dead letter. */
export class SignalTimeout extends Permanent {
  static {
    brand(SignalTimeout, "SignalTimeout");
  }
  override readonly name: string = "SignalTimeout";

  constructor(readonly signal: string) {
    super(`signal ${JSON.stringify(signal)} did not arrive in time`);
  }
}

/** A child failed or was cancelled. Unless it is caught, the parent becomes a dead letter. */
export class ChildFailed extends Permanent {
  static {
    brand(ChildFailed, "ChildFailed");
  }
  override readonly name: string = "ChildFailed";

  constructor(
    /** The child's name in its parent's journal. */
    readonly child: string,
    /** Its task ID; empty if its unique key was taken. */
    readonly id: string,
    /** Its last error, or `cancelled`. */
    readonly error: string,
  ) {
    super(`child ${JSON.stringify(child)}${id && ` (task ${id})`} did not complete: ${error}`);
  }
}

/** What middleware receives from `next` when the handler waits. The task is suspended, whatever the middleware returns or throws. */
export class Suspended {
  readonly suspended = true;
}
