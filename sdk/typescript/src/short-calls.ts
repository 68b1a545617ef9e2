import { clearTimeout, performance, setTimeout } from "./clock.js";
import { onAbort } from "./signals.js";

const MAX_SHORT_CALLS = 32;
/** After its deadline, a wait gives up on its last poll once the servers have been silent for this long. */
const SILENCE = 1_000;
/** Longer timers would fire at once. */
const LONGEST_TIMER = 2 ** 31 - 1;

/** Bounds the requests of waits other than long polls, because each needs a connection. */
export class ShortCalls {
  #inProgress = 0;
  #ended = 0;
  /** Each function passes the turn to a queued call. */
  readonly #queue = new Set<() => void>();

  /** The number of calls that have ended. It grows while the queue advances. */
  get ended(): number {
    return this.#ended;
  }

  /** Makes a call when it is its turn. It returns undefined if the queue has stalled after the deadline. */
  async run<T>(call: () => Promise<T>, until: number, signal: AbortSignal | undefined): Promise<T | undefined> {
    if (this.#inProgress < MAX_SHORT_CALLS) this.#inProgress++;
    else if (signal?.aborted || !(await this.#turn(until, signal))) {
      return signal?.aborted ? call() : undefined; // an aborted call throws without a request
    }
    try {
      return await call();
    } finally {
      this.#ended++;
      const [next] = this.#queue;
      if (next) next();
      else this.#inProgress--;
    }
  }

  /** Queues a call, and reports whether it has got its turn. */
  #turn(until: number, signal: AbortSignal | undefined): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (hasTurn: boolean): void => {
        this.#queue.delete(start);
        forgetSignal();
        forgetDeadline();
        resolve(hasTurn);
      };
      const start = (): void => end(true);
      const giveUp = (): void => end(false);
      const forgetSignal = onAbort(signal, giveUp);
      const forgetDeadline = watchDeadline(until, () => this.#ended, giveUp);
      this.#queue.add(start);
    });
  }
}

/**
 * Calls `expire` at a deadline, and `giveUp` once `responses` has then stopped growing. It returns a function that cancels both.
 */
export function watchDeadline(
  until: number,
  responses: () => number,
  giveUp: () => void,
  expire?: () => void,
): () => void {
  if (until === Number.POSITIVE_INFINITY) return () => {};
  let timer: NodeJS.Timeout;
  const watchSilence = (): void => {
    const seen = responses();
    timer = setTimeout(() => (responses() === seen ? giveUp() : watchSilence()), SILENCE);
  };
  const watch = (): void => {
    const left = Math.max(Math.ceil(until - performance.now()), 0);
    timer = setTimeout(check, Math.min(left, LONGEST_TIMER));
  };
  const check = (): void => {
    if (performance.now() < until) {
      watch();
      return;
    }
    watchSilence();
    expire?.();
  };
  watch();
  return () => clearTimeout(timer);
}
