// Connects the workers of a process to its signals. A listener cancels a signal's default action, so this module restores it: the process
// ends as it would without workers, but only after they have stopped and allow it.
import { constants } from "node:os";
import { setImmediate, setTimeout } from "../clock.js";

/** A running worker. Other copies of this package implement it too, so it may only be extended. */
export interface Stoppable {
  /** The signals that stop it. Undefined selects the default. */
  readonly stopOn: readonly NodeJS.Signals[] | undefined;
  /** Starts a graceful stop. */
  stop(): void;
  /** Called synchronously if the process exits after a signal, before the worker has stopped. */
  exiting(): void;
  /** Called when it has stopped. Resolves when the application's time to clean up is over, which may be never. */
  allowCleanup(): Promise<void>;
  warn(message: string): void;
}

/** The signals that ask a process to end. */
const TERMINATING: readonly NodeJS.Signals[] = ["SIGTERM", "SIGINT", "SIGHUP"];
/** A signal that repeats within this time is a copy: npm, for example, forwards one that was also sent to its process group. */
const COPY_WINDOW = 1_000;
/** How long a signal that the process has sent to itself may take to end it. */
const DELIVERY_TIME = 500;

/** What is known about a signal that has stopped workers. */
interface Receipt {
  /** The application has not handled it, so the process must end. */
  isFatal: boolean;
  /** Whether another one is a copy. */
  isRecent: boolean;
}

/** The signal handling of one process. It has one listener for each signal, however many workers there are. */
class Shutdown {
  readonly #workers = new Set<Stoppable>();
  /** The workers that are stopping because of a signal. */
  readonly #stopping = new Set<Stoppable>();
  /** The workers that a fatal signal has reached, including those that have stopped since. */
  readonly #signalled = new Set<Stoppable>();
  readonly #listeners = new Map<NodeJS.Signals, () => void>();
  readonly #received = new Map<NodeJS.Signals, Receipt>();
  /** The listeners of Next.js, while they are removed from the process. */
  readonly #postponed = new Map<NodeJS.Signals, NodeJS.SignalsListener[]>();
  /** The signal with which the process ends once its workers have stopped. */
  #fatal: NodeJS.Signals | undefined;
  #cleanup: "waiting" | "running" | "over" = "waiting";

  /** Returns a function to call when the worker has stopped. */
  add(worker: Stoppable): () => void {
    this.#workers.add(worker);
    this.#update();
    return () => {
      this.#workers.delete(worker);
      this.#stopping.delete(worker);
      this.#update();
    };
  }

  get hasWorkers(): boolean {
    return this.#workers.size > 0;
  }

  /** Adds and removes listeners, and takes the next step towards the end of the process. */
  #update(): void {
    const wanted = new Set([...this.#workers].flatMap((w) => w.stopOn ?? TERMINATING));
    for (const [signal, { isFatal, isRecent }] of this.#received) {
      if (isFatal && isRecent) wanted.add(signal); // a copy must not interrupt the cleanup
    }
    for (const signal of wanted) this.#listen(signal);
    for (const signal of this.#listeners.keys()) if (!wanted.has(signal)) this.#forget(signal);
    if (this.#fatal === undefined) return;
    if (this.#cleanup === "over") this.#stopAndEnd(this.#fatal);
    else if (this.#cleanup === "waiting" && this.#stopping.size === 0) void this.#allowCleanup();
  }

  #listen(signal: NodeJS.Signals): void {
    if (this.#listeners.has(signal)) return;
    // Next.js exits as soon as its requests are done and has no shutdown hook, so it receives the signal after the workers.
    if (process.title.startsWith("next-server") && !process.env.NEXT_MANUAL_SIG_HANDLE && signal !== "SIGHUP") {
      this.#postponed.set(signal, process.rawListeners(signal) as NodeJS.SignalsListener[]);
    }
    const listener = (): void => this.#receive(signal);
    // First, because the application's listeners may remove themselves or exit.
    process.prependListener(signal, listener);
    this.#listeners.set(signal, listener);
    for (const other of this.#postponed.get(signal) ?? []) process.removeListener(signal, other);
  }

  #forget(signal: NodeJS.Signals): void {
    const postponed = this.#postponed.get(signal) ?? [];
    for (const other of postponed) process.on(signal, other);
    process.removeListener(signal, this.#listeners.get(signal) as () => void);
    const wasReceived = this.#received.delete(signal);
    this.#listeners.delete(signal);
    this.#postponed.delete(signal);
    if (this.#received.size === 0) process.removeListener("exit", this.#exiting);
    if (!wasReceived || postponed.length === 0) return;
    this.#fatal = undefined;
    for (const other of postponed) other(signal);
  }

  #receive(signal: NodeJS.Signals): void {
    const isHandled = process.listenerCount(signal) > 1 + passiveListeners(signal);
    // An application that handles SIGHUP usually reloads its configuration and continues.
    const byDefault = TERMINATING.includes(signal) && !(signal === "SIGHUP" && isHandled);
    const workers = [...this.#workers].filter((w) => w.stopOn?.includes(signal) ?? byDefault);
    const earlier = this.#received.get(signal);
    if (earlier?.isFatal && !isHandled) {
      if (!earlier.isRecent) this.#end(signal);
      return;
    }
    if (workers.length === 0) return;
    // A signal that was handled before and is not handled now comes from a shutdown hook that has finished, as in NestJS.
    const receipt = { isFatal: !isHandled && TERMINATING.includes(signal), isRecent: true };
    if (this.#received.size === 0) process.on("exit", this.#exiting);
    this.#received.set(signal, receipt);
    if (receipt.isFatal) this.#fatal ??= signal;
    const expire = (): void => {
      receipt.isRecent = false;
      this.#update();
    };
    // If the event loop was blocked, timers run before the signals that arrived in the meantime.
    setTimeout(() => setImmediate(expire), COPY_WINDOW).unref();
    for (const worker of workers) {
      this.#stopping.add(worker);
      if (receipt.isFatal) this.#signalled.add(worker);
      worker.stop();
    }
  }

  readonly #exiting = (): void => {
    for (const worker of this.#stopping) worker.exiting();
  };

  /** Gives the process time to exit by itself. */
  async #allowCleanup(): Promise<void> {
    this.#cleanup = "running";
    const workers = [...this.#signalled];
    await Promise.all(workers.map((w) => w.allowCleanup()));
    if (this.#fatal) workers[0]?.warn(`ending the process after ${this.#fatal}: raise exitTimeout for more time`);
    this.#cleanup = "over";
    this.#update();
  }

  /** Workers that started after the signal or do not listen to it also get their grace period. */
  #stopAndEnd(signal: NodeJS.Signals): void {
    if (this.#workers.size === 0) this.#end(signal);
    for (const worker of this.#workers) worker.stop();
  }

  /** Performs the signal's default action, so that the parent process sees the cause. */
  #end(signal: NodeJS.Signals): void {
    this.#fatal = undefined;
    if (this.#listeners.has(signal)) this.#forget(signal);
    if (process.listenerCount(signal) > passiveListeners(signal)) return; // the application has taken over
    // The first process of a container ignores signals without a listener.
    setTimeout(() => process.exit(128 + constants.signals[signal]), DELIVERY_TIME);
    process.kill(process.pid, process.platform === "win32" ? "SIGTERM" : signal);
  }
}

/** Counts the listeners of the `signal-exit` package. Like this module's, they end the process only if there is no other listener. */
function passiveListeners(signal: NodeJS.Signals): number {
  if (!TERMINATING.includes(signal)) return 0;
  const current = Reflect.get(globalThis, Symbol.for("signal-exit emitter"));
  const legacy = Reflect.get(process, "__signal_exit_emitter__");
  return (current?.count ?? 0) + (legacy?.count ?? 0);
}

// Shared by all copies of this package in a process, such as the bundles of a Next.js application.
const SHARED = Symbol.for("rowlock.shutdown");

/** Returns the signal handling of this process. */
export function shutdown(): Shutdown {
  const shared = globalThis as { [SHARED]?: Shutdown };
  shared[SHARED] ??= new Shutdown();
  return shared[SHARED];
}
