import { clearTimeout, LONGEST_TIMER, setTimeout } from "../clock.js";
import { onAbort } from "../signals.js";
import type { Dispatcher } from "./dispatcher.js";
import type { LeaseSession } from "./lease.js";
import { RELEASED } from "./outcome.js";

/** How many milliseconds handlers may take to return after the grace period, and the server to record their outcomes. */
export const STOP_TIMEOUT = 5_000;

/** Winds up the tasks of a worker that starts no more. */
export class Drain {
  /** Aborted when the grace period starts. A worker that has only been drained has none, and waits without a limit. */
  readonly #stopping = new AbortController();
  #gracePeriod = 0;
  /** Checks the condition that `run` is waiting for. */
  #check: (() => void) | undefined;

  constructor(
    private readonly dispatcher: Dispatcher,
    private readonly warn: (message: string) => void,
  ) {}

  /** Limits the wait for the running handlers to a number of milliseconds. Only the first call counts. */
  startGracePeriod(length: number): void {
    if (this.#stopping.signal.aborted) return;
    this.#gracePeriod = length;
    this.#stopping.abort();
  }

  /** Must be called whenever a handler gives up its slot or a lease is settled. */
  changed(): void {
    this.#check?.();
  }

  /** Waits for the running handlers, stops those that outlast the grace period, and waits until the outcomes are recorded. */
  async run(session: LeaseSession | undefined): Promise<void> {
    const { running } = this.dispatcher;
    const haveReturned = (): boolean => running.size === 0;
    await this.#until(haveReturned, { signal: this.#stopping.signal });
    await this.#until(haveReturned, { timeout: this.#gracePeriod });

    if (!haveReturned()) {
      this.warn(`the grace period has expired: releasing ${running.size} running tasks`);
      for (const lease of [...running.keys()]) lease.stop("shutdown");
      await this.#until(haveReturned, { timeout: STOP_TIMEOUT });
    }
    for (const lease of [...running.keys()]) {
      this.warn(`the handler of ${lease} has not returned; releasing the task anyway`);
      this.dispatcher.abandon(lease, RELEASED);
    }

    const areSettled = (): boolean => !session || session.leases.size === 0;
    await this.#until(areSettled, { timeout: STOP_TIMEOUT });
  }

  /** Waits until a condition holds, the time is up, or the signal is aborted. */
  #until(condition: () => boolean, limits: { timeout?: number; signal?: AbortSignal }): Promise<void> {
    const { timeout = Number.POSITIVE_INFINITY, signal } = limits;
    return new Promise((resolve) => {
      if (condition() || signal?.aborted) return resolve();

      const done = (): void => {
        this.#check = undefined;
        clearTimeout(timer);
        forgetSignal();
        resolve();
      };
      const timer = timeout < LONGEST_TIMER ? setTimeout(done, timeout) : undefined;
      const forgetSignal = onAbort(signal, done);
      this.#check = () => {
        if (condition()) done();
      };
    });
  }
}
