import { Permanent } from "../worker/outcome.js";

// Sandboxes throw these errors from their own copy of this package, so `instanceof` checks a brand.
const BRAND = Symbol.for("rowlock.stepError");

function brand(type: abstract new (...args: never[]) => Error, name: string): void {
  Object.defineProperty(type.prototype, BRAND, { value: name });
  Object.defineProperty(type, Symbol.hasInstance, {
    value: (e: unknown) => (e as { [BRAND]?: string } | null | undefined)?.[BRAND] === name,
  });
}

/**
 * The final failure of a step with `maxAttempts`, or the replay of another step's error that an earlier attempt caught. It has the error's
 * message. Unless a final failure is caught, the task becomes a dead letter.
 */
export class StepFailed extends Error {
  static {
    brand(StepFailed, "StepFailed");
  }
  override readonly name: string = "StepFailed";

  constructor(
    readonly step: string,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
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
