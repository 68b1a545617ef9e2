import { onAbort } from "../signals.js";
import { type Deadline, watchDeadline } from "./deadline.js";

const MAX_SHORT_CALLS = 32;

/**
 * Bounds the requests of waits other than long polls, because each needs a connection.
 *
 * Invariant: calls are queued only while `MAX_SHORT_CALLS` are in progress.
 */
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
  async run<T>(call: () => Promise<T>, deadline: Deadline): Promise<T | undefined> {
    if (this.#inProgress < MAX_SHORT_CALLS) {
      this.#inProgress++;
    } else if (!(await this.#awaitTurn(deadline))) {
      return deadline.signal?.aborted ? call() : undefined; // an aborted call throws without a request
    }

    try {
      return await call();
    } finally {
      this.#passTurn();
    }
  }

  /** Queues a call, and reports whether it has got its turn. */
  #awaitTurn(deadline: Deadline): Promise<boolean> {
    return new Promise((resolve) => {
      if (deadline.signal?.aborted) return resolve(false);

      const leave = (hasTurn: boolean): void => {
        this.#queue.delete(start);
        forgetSignal();
        forgetDeadline();
        resolve(hasTurn);
      };
      const start = (): void => leave(true);
      const giveUp = (): void => leave(false);
      const forgetSignal = onAbort(deadline.signal, giveUp);
      const forgetDeadline = watchDeadline(deadline, { responses: () => this.#ended, giveUp });
      this.#queue.add(start);
    });
  }

  #passTurn(): void {
    this.#ended++;
    const [startNext] = this.#queue;
    if (startNext) {
      startNext();
    } else {
      this.#inProgress--;
    }
  }
}
