// The deprecated worker option `throwSuspended`. Its behavior is frozen.
import { setImmediate } from "../clock.js";
import { type Branches, handled, zone } from "./branches.js";
import { Suspended } from "./errors.js";

/** The most steps that are rejected after an attempt has ended, which is the size of the largest journal. */
const MAX_REJECTIONS = 20_000;

/** Rejects the calls of `steps.run` that have no result when their attempt has its outcome. */
export class Unwinding {
  /** The calls that have not settled, with their names. */
  readonly #unsettled = new Map<(error: unknown) => void, string>();
  /** The names of those that were rejected. It is undefined until the attempt has its outcome. */
  #rejected: Set<string> | undefined;

  /** It needs `branches`, because a rejection that nothing awaits would otherwise end the process. */
  constructor(private readonly branches: Branches) {}

  /** Whether the handler has been given a `Suspended`. */
  get hasRejected(): boolean {
    return Boolean(this.#rejected?.size);
  }

  /** Returns a promise that settles like a step's result, or else rejects once the attempt has its outcome. */
  follow<T>(name: string, result: Promise<T>): Promise<T> {
    const follow = (resolve: (value: T) => void, reject: (error: unknown) => void): void => {
      this.#unsettled.set(reject, name);
      void result.then(resolve, reject).then(() => this.#unsettled.delete(reject));
      if (this.#rejected) this.start();
    };
    return this.branches.own(handled(zone.run(undefined, () => new Promise(follow))));
  }

  /** Rejects the unsettled calls soon. A loop that ignores errors stops when it repeats a name, or has more names than a journal. */
  start(): void {
    setImmediate(() => {
      this.#rejected ??= new Set();
      for (const [reject, name] of this.#unsettled) {
        if (this.#rejected.has(name) || this.#rejected.size >= MAX_REJECTIONS) continue;
        this.#rejected.add(name);
        this.branches.unwind();
        reject(new Suspended());
      }
      this.#unsettled.clear();
    });
  }
}
