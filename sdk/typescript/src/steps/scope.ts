import { RowlockError } from "../errors.js";
import { currentTask, type RunningTask } from "../worker/running.js";
import { surroundingsOf } from "../worker/surroundings.js";
import { Branches, type StepZone, zone } from "./branches.js";
import { Suspended } from "./errors.js";
import { Flow, type FlowOwner } from "./flow.js";
import { Replay } from "./replay.js";
import type { Page } from "./store.js";

// A handler may use another copy of this package than its worker.
const SCOPE = Symbol.for("rowlock.steps");

/** Watching branches slows promises, so it stops for a handler that has run this often and never used steps. */
const TRIAL_ATTEMPTS = 16;

/** What this process has learned about a handler. */
interface Habits {
  /** How many more of its attempts are watched. */
  watched: number;
  lateness: number;
}

const habits = new WeakMap<object, Habits>();

/** Connects an attempt to its steps. */
export class Scope implements FlowOwner {
  /** Undefined until the first journal operation. */
  flow: Flow | undefined;
  /** Undefined if the handler is not watched. */
  readonly branches: Branches | undefined;
  /** The handler and middleware calls that have not returned, the innermost last. */
  readonly #calls: ((value: unknown) => void)[] = [];
  readonly habits: Habits;
  /** If the handler runs in a sandbox, the steps that it has missed there. */
  missedInSandbox: string[] | undefined;

  constructor(
    readonly task: RunningTask,
    handler: object,
  ) {
    const known = habits.get(handler);
    this.habits = known ?? { watched: TRIAL_ATTEMPTS, lateness: 0 };
    if (!known) habits.set(handler, this.habits);
    if (this.habits.watched > 0) {
      this.habits.watched--;
      this.branches = Branches.watch();
    }
    (task as { [SCOPE]?: Scope })[SCOPE] = this;
  }

  start(): Flow {
    if (!this.flow) {
      this.flow = new Flow(this, surroundingsOf(this.task).journal());
      this.habits.watched = Number.POSITIVE_INFINITY;
    }
    return this.flow;
  }

  /** Calls the handler itself. What middleware awaits is not one of its branches. */
  watch(run: () => unknown): unknown {
    return this.branches ? zone.run(this.branches, () => Promise.resolve(run())) : run();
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

  /** Returns the names of the recorded steps that the attempt has not reached, or undefined if none are recorded. It never rejects. */
  missedSteps(): string[] | Promise<string[]> | undefined {
    const { flow, missedInSandbox } = this;
    if (flow?.journal.isLoaded) {
      const missed = flow.replay.missed();
      const alsoMissed = missedInSandbox && new Set(missedInSandbox); // middleware may have reached the others
      return alsoMissed ? missed.filter((name) => alsoMissed.has(name)) : missed;
    }
    if (missedInSandbox) return missedInSandbox;
    const store = surroundingsOf(this.task).journal();
    const page = store.terms.journal;
    if (page?.more) return store.load().then(stepsOf, () => []);
    return page?.entries?.length ? stepsOf(page) : undefined;
  }
}

/** Returns what a handler misses that uses no steps. */
function stepsOf({ entries = [] }: Page): string[] {
  const replay = new Replay();
  replay.load(entries);
  return replay.missed();
}

/** Returns the flow of the task whose handler is calling. */
export function flowOf(): Flow {
  return scopeOf(currentTask()).start();
}

/** Returns the call of a step's function that the calling code is part of, if any. */
export function currentStep(): StepZone | undefined {
  return (currentTask() as { [SCOPE]?: Scope } | undefined)?.[SCOPE]?.flow?.step;
}

/** Returns the scope of a running task. */
export function scopeOf(task: RunningTask | undefined): Scope {
  const scope = (task as { [SCOPE]?: Scope } | undefined)?.[SCOPE];
  if (scope) return scope;
  throw new RowlockError("invalid", "steps can only be used in a task's handler: in a test, call it with runTask");
}
