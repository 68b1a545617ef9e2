// Decides how long a process may continue after a signal has stopped its worker. shutdown.ts receives the signals.
import { LONGEST_TIMER, setTimeout } from "../clock.js";
import type { Settings } from "./config.js";
import type { Dispatcher } from "./dispatcher.js";
import { type Stoppable, shutdown } from "./shutdown.js";

// Times are in milliseconds.

/** After a signal, the application has this long to clean up before handlers that ignore the shutdown are ended with the process. */
const EXIT_DELAY = 2_000;
/** The default of `exitTimeout` in a program that does not await `run`. */
const EXIT_TIMEOUT = 8_000;

/** The worker, as the end of its process concerns it. */
export interface ExitOwner {
  readonly settings: Settings;
  readonly dispatcher: Dispatcher;
  /** Starts a graceful stop. */
  stop(): void;
  /** Kills the sandboxes and closes the session, without the event loop. */
  closeNow(): void;
  warn(message: string): void;
}

/** Connects a worker to the signals of its process. `Stoppable` documents the methods that shutdown.ts calls. */
export class Exit implements Stoppable {
  #isSignalled = false;
  /** Whether the program awaits `run`, and so decides for itself what follows. */
  #isAwaited = false;

  constructor(private readonly owner: ExitOwner) {}

  get stopOn(): readonly NodeJS.Signals[] | undefined {
    return this.owner.settings.stopOn;
  }

  /** Returns a copy of the promise of `run` that notes `await`, `then` and `finally`, also after a `catch`. A `catch` alone does not count. */
  observe<T>(run: Promise<T>): Promise<T> {
    const noteAwait = (): void => {
      this.#isAwaited = true;
    };
    class Observed extends Promise<T> {
      // biome-ignore lint/suspicious/noThenProperty: it is a promise
      override then<A = T, B = never>(
        fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
        rejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
      ): Promise<A | B> {
        if (fulfilled) noteAwait();
        return super.then(fulfilled, rejected);
      }
    }
    return new Observed((resolve) => resolve(run));
  }

  /** Must be called when the worker has ended. */
  ended(): void {
    if (this.#isSignalled && this.owner.dispatcher.hasHandlers) this.#exitSoon();
  }

  stop(): void {
    this.#isSignalled = true;
    this.owner.stop();
  }

  /** Releases the tasks that the application's own shutdown hook is cutting off. Otherwise they would count a worker death. */
  exiting(): void {
    const { size } = this.owner.dispatcher.running;
    const advice = "await worker.stop() in the shutdown hook to let them finish";
    if (size > 0) this.warn(`the process is exiting, so ${size} running tasks are released: ${advice}`);
    this.owner.closeNow();
  }

  allowCleanup(): Promise<void> {
    const { exitTimeout } = this.owner.settings;
    return new Promise((resolve) => {
      const expire = (): void => {
        const mayContinue = exitTimeout === undefined && this.#isAwaited;
        if (mayContinue) {
          this.warn("the process is still running after a signal stopped its worker: set exitTimeout to end it");
        } else {
          resolve();
        }
      };
      const delay = exitTimeout ?? EXIT_TIMEOUT;
      if (delay <= LONGEST_TIMER) setTimeout(expire, delay).unref();
    });
  }

  warn(message: string): void {
    this.owner.warn(message);
  }

  /** Ends the process, which was told to terminate, unless the handlers return or the process exits by itself first. */
  #exitSoon(): void {
    const { settings, dispatcher } = this.owner;
    const exit = (): void => {
      if (!dispatcher.hasHandlers) return;
      if (shutdown().hasWorkers) {
        this.#exitSoon();
        return;
      }
      this.warn("exiting, because handlers of released tasks are still running");
      process.exit();
    };
    setTimeout(exit, Math.min(settings.exitTimeout ?? EXIT_DELAY, LONGEST_TIMER)).unref();
  }
}
