import { EventEmitter } from "node:events";
import type { Client } from "../client.js";
import { clearInterval, clearTimeout, performance, setInterval, setTimeout } from "../clock.js";
import { sleep } from "../duration.js";
import { RowlockError } from "../errors.js";
import { onAbort } from "../signals.js";
import type { AnyHandledTask } from "../task.js";
import { checkNone, isRecord } from "../unknown-options.js";
import { logDisclosed } from "../values/secrecy.js";
import { type Settings, settingsOf, type WorkerConfig } from "./config.js";
import { captureConsole } from "./console.js";
import { classOf } from "./disclosure.js";
import { Dispatcher } from "./dispatcher.js";
import { Executor } from "./executor.js";
import { Handlers } from "./handlers.js";
import { serveHealth } from "./health.js";
import type { Lease } from "./lease.js";
import { LeaseBoard } from "./lease-board.js";
import { Stopped, traceOf } from "./outcome.js";
import { currentTask, type RunningTask } from "./running.js";
import { Session, type SessionOwner } from "./session.js";
import { onAwait, shutdown } from "./shutdown.js";
import { FailedTasks, type UnexpectedError, unexpectedErrors } from "./unexpected.js";

export type { WorkerConfig };

/** Why a worker ended: it was stopped, an operator drained it, its queues were empty, or it reached `maxTasks`. */
export type WorkerEnd = "stopped" | "drained" | "empty" | "enough";

/** A worker's counters. */
export interface WorkerStats {
  completed: number;
  failed: number;
  snoozed: number;
  /** Attempts that ended to wait for a sleep, a signal or children. */
  suspended: number;
  /** Interrupted tasks that were returned without counting an attempt. */
  released: number;
  /** Outcomes that arrived after the lease was gone. */
  refused: number;
  running: number;
}

/** A worker's events and their arguments. Outcomes are emitted after the server has recorded them. */
export interface WorkerEvents {
  /** A handler is about to run. */
  active: [task: RunningTask];
  progress: [task: RunningTask, percent: number, message: string];
  completed: [task: RunningTask, result: unknown];
  /** An attempt failed or timed out. `final` is true if it was the last one. */
  failed: [task: RunningTask, error: unknown, final: boolean];
  /** A handler or a step threw something other than `Permanent` or `RetryAfter`. `first` is true once per task and worker. */
  unexpected: [task: RunningTask, error: unknown, first: boolean];
  /** `delay` is in milliseconds. */
  snoozed: [task: RunningTask, delay: number];
  /** The task waits for a sleep, a signal or children. */
  suspended: [task: RunningTask];
  /** A handler is still running after its timeout. The worker is unhealthy until it returns. */
  stuck: [task: RunningTask];
}

const EVENTS: Record<keyof WorkerEvents, true> = {
  active: true,
  progress: true,
  completed: true,
  failed: true,
  unexpected: true,
  snoozed: true,
  suspended: true,
  stuck: true,
};
/** Node.js itself listens to these, for example in `events.once`. */
const EMITTER_EVENTS = ["error", "newListener", "removeListener"];

/** How long handlers may take to return after the grace period, and the server to record their outcomes. */
const STOP_TIMEOUT = 5_000;
/** After a signal, the application has this long to clean up before handlers that ignore the shutdown are ended with the process. */
const EXIT_DELAY = 2_000;
/** The default of `exitTimeout` in a program that does not await `run`. */
const EXIT_TIMEOUT = 8_000;
/** An event loop that was blocked for longer may receive leases that the server has already taken back. */
const STALL = 3_000;
const PULSE = 250;
const LONGEST_TIMER = 2 ** 31 - 1;

/** Leases tasks and runs their handlers. */
export class Worker extends EventEmitter<WorkerEvents> {
  readonly #settings: Settings;
  readonly #board = new LeaseBoard();
  readonly #executor: Executor;
  readonly #dispatcher: Dispatcher;
  readonly #stats = { completed: 0, failed: 0, snoozed: 0, suspended: 0, released: 0, refused: 0 };
  /** Aborted when the worker takes no more tasks. */
  readonly #ending = new AbortController();
  /** Aborted when the grace period starts. A drained worker has none, unless it is stopped as well. */
  readonly #stopping = new AbortController();
  readonly #crashReports = new Set<Promise<void>>();
  readonly #failedTasks = new FailedTasks();
  readonly #ready = Promise.withResolvers<void>();
  #run: Promise<WorkerEnd> | undefined;
  #end: WorkerEnd | undefined;
  #isBroken = false;
  #failure: Error | undefined;
  #signalled = false;
  #isAwaited = false;
  #session: Session | undefined;
  /** Called whenever a handler returns or a lease is settled. */
  #onChange: (() => void) | undefined;
  #lastPulse = performance.now();
  #lastStall = 0;

  /** @internal Use Client.worker. */
  constructor(
    private readonly client: Client,
    tasks: AnyHandledTask | readonly AnyHandledTask[],
    private readonly config: WorkerConfig = {},
  ) {
    super();
    const handlers = new Handlers(Array.isArray(tasks) ? tasks : [tasks]);
    this.#settings = settingsOf(config, handlers.served);
    this.#executor = new Executor(client, handlers, config, this.#settings.concurrency, {
      active: (task) => this.#notify("active", task),
      progress: (task, percent, message) => this.#notify("progress", task, percent, message),
      unexpected: (task, error) => this.#unexpected(task, error),
    });
    this.#dispatcher = new Dispatcher(this.#settings, this.#board, {
      execute: (lease) => this.#executor.execute(lease),
      freed: () => this.#freed(),
      stuck: (lease, isStuck) => this.#stuck(lease, isStuck),
      warn: (message) => this.#warn(message),
    });
    this.#ready.promise.catch(() => {}); // nobody has to wait for it
    (this as EventEmitter).on("newListener", (event: string | symbol) => {
      if (typeof event !== "string" || Object.hasOwn(EVENTS, event) || EMITTER_EVENTS.includes(event)) return;
      this.#warn(`a worker never emits "${event}"; its events are ${Object.keys(EVENTS).join(", ")}`);
    });
  }

  /** The name that operators see. */
  get name(): string {
    return this.#settings.name;
  }

  get stats(): WorkerStats {
    return { ...this.#stats, running: this.#dispatcher.running.size };
  }

  /**
   * False while a handler is still running after its timeout, and from a crash of the heartbeat thread until the next outcome is
   * recorded. Use it in a liveness probe.
   */
  get healthy(): boolean {
    return this.#whyUnhealthy() === undefined;
  }

  #whyUnhealthy(): string | undefined {
    const { size } = this.#dispatcher.stuck;
    if (size > 0) return `handlers ignore their timeout: ${size} still running`;
    return this.#isBroken ? "the heartbeat thread has crashed" : undefined;
  }

  #whyUnready(): string | undefined {
    return this.#session ? this.#whyUnhealthy() : "the worker has not registered with the servers";
  }

  /** Resolves when the worker has registered with the cluster. Rejects if it is refused or stopped before that. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** Runs tasks until the worker is stopped. It waits while the cluster is unreachable, and rejects if the cluster refuses the worker. */
  run(...unused: []): Promise<WorkerEnd> {
    checkNone("worker.run", unused);
    return onAwait(this.#runOnce(), () => {
      this.#isAwaited = true;
    });
  }

  async #runOnce(): Promise<WorkerEnd> {
    if (this.#run !== undefined)
      throw new RowlockError("invalid", "a worker runs only once: create another with client.worker");
    this.#run = this.#supervise();
    this.#run.catch(this.#ready.reject);
    return this.#run;
  }

  /**
   * Stops gracefully: takes no more tasks, lets running handlers continue for the grace period, and then aborts their signals and
   * releases their tasks without counting an attempt. Resolves when `run` has ended, and never rejects. Called from one of the worker's
   * own handlers, it resolves immediately.
   */
  async stop(...unused: []): Promise<void> {
    checkNone("worker.stop", unused.filter(isRecord)); // as a listener, it gets the name of a signal
    this.#finish("stopped");
    this.#stopping.abort();
    const caller = currentTask();
    if (caller && [...this.#dispatcher.running.keys()].some((lease) => lease.task === caller)) return;
    await this.#run?.catch(() => {});
  }

  /** @internal Stops because the client is closing: without a grace period, unless one has already begun. */
  interrupt(): Promise<void> {
    if (!this.#stopping.signal.aborted) this.#settings.gracePeriod = 0;
    void this.stop();
    return Promise.allSettled([this.#run]).then(() => {});
  }

  /** Sets up and tears down everything that outlives a session. */
  async #supervise(): Promise<WorkerEnd> {
    const { signal } = this.config;
    const stop = (): void => void this.stop();
    if (signal?.aborted) stop();
    const forget = onAbort(signal, stop);
    const leave = shutdown().add({
      stopOn: this.#settings.stopOn,
      stop: () => {
        this.#signalled = true;
        stop();
      },
      exiting: () => this.#exiting(),
      allowCleanup: () => this.#allowCleanup(),
      warn: (message) => this.#warn(message),
    });
    const pulse = setInterval(() => this.#pulse(), PULSE); // also keeps the process alive
    const restoreConsole = this.config.captureConsole ? captureConsole() : undefined;
    this.client.workers.add(this);
    let closeHealth: (() => void) | undefined;
    try {
      const { health } = this.#settings;
      if (health)
        closeHealth = await serveHealth(
          health,
          () => this.#whyUnhealthy(),
          () => this.#whyUnready(),
        );
      const stopped = new Promise<void>((resolve) => onAbort(this.#ending.signal, resolve));
      if (!this.#ending.signal.aborted) await Promise.race([this.#executor.start(), stopped]);
      await this.#serve();
      await this.#drain();
    } finally {
      this.#dispatcher.close();
      await Promise.all([this.#session?.close(), this.#executor.close(), ...this.#crashReports]);
      closeHealth?.();
      restoreConsole?.();
      clearInterval(pulse);
      forget();
      this.client.workers.delete(this);
      leave();
    }
    if (this.#failure) throw this.#failure;
    if (this.#signalled && this.#dispatcher.hasHandlers) this.#exitSoon();
    return this.#end ?? "stopped";
  }

  /** Opens one session after another, until the worker ends. */
  async #serve(): Promise<void> {
    const { signal } = this.#ending;
    const owner: SessionOwner = {
      board: this.#board,
      room: (isPoll) => this.#dispatcher.room(this.#session as Session, isPoll),
      stalledSince: (time) => this.#stalledSince(time),
      accept: (leases) => this.#dispatcher.accept(leases),
      stop: (lease, why) => this.#dispatcher.stop(lease, why),
      settled: (lease, recorded) => {
        if (recorded) this.#isBroken = false;
        this.#settled(lease, recorded);
      },
      heartbeatsCrashed: (error) => {
        this.#isBroken = true;
        this.#warn(`the heartbeat thread crashed, so the worker is unhealthy: ${error}`);
      },
      drain: () => this.#finish("drained"),
    };
    while (!signal.aborted) {
      try {
        if (!this.#session) await this.#declareSchedules();
        this.#session = await Session.open(this.client, this.#settings, owner, signal);
      } catch (e) {
        if (signal.aborted) return;
        throw e;
      }
      const session = this.#session;
      this.#ready.resolve();
      this.client.link.logger.info(`rowlock: worker ${this.name} is serving ${this.#settings.queues.join(", ")}`);
      session.flushSoon();
      if (this.config.untilEmpty) void this.#finishWhenEmpty(session);
      const error = await new Promise<Error | undefined>((resolve) => {
        if (signal.aborted) resolve(undefined);
        const forget = onAbort(signal, () => resolve(undefined));
        void session.ended.then(resolve).finally(forget);
      });
      if (error) throw error;
      if (!signal.aborted) await session.close();
    }
  }

  async #declareSchedules(): Promise<void> {
    const { signal } = this.#ending;
    while (this.config.schedules) {
      try {
        await this.client.schedules.sync(this.config.schedules, { signal });
        return;
      } catch (e) {
        if (!(["unavailable", "unknown_outcome", "overloaded"] as const).some((code) => RowlockError.is(e, code)))
          throw e;
        await sleep(1_000, signal);
      }
    }
  }

  #finish(end: WorkerEnd): void {
    this.#end ??= end;
    this.#ready.reject(new RowlockError("aborted", "the worker was stopped before it registered with the cluster"));
    this.#ending.abort();
    this.#dispatcher.close();
    this.#session?.stopPolling();
  }

  /** Waits for the running handlers and their outcomes. */
  async #drain(): Promise<void> {
    const { running } = this.#dispatcher;
    const returned = (): boolean => running.size === 0;
    await this.#until(returned, Number.POSITIVE_INFINITY, this.#stopping.signal);
    await this.#until(returned, this.#settings.gracePeriod);
    if (!returned()) {
      this.#warn(`the grace period has expired: releasing ${running.size} running tasks`);
      for (const lease of [...running.keys()]) lease.stop("shutdown");
      await this.#until(returned, STOP_TIMEOUT);
    }
    for (const lease of [...running.keys()]) {
      this.#warn(`the handler of ${lease} has not returned; releasing the task anyway`);
      this.#dispatcher.abandon(lease, { kind: "released" });
    }
    await this.#until(() => !this.#session?.leases.size, STOP_TIMEOUT);
  }

  /** Ends the process, which was told to terminate, unless the handlers return or the process exits by itself first. */
  #exitSoon(): void {
    const delay = Math.min(this.#settings.exitTimeout ?? EXIT_DELAY, LONGEST_TIMER);
    setTimeout(() => {
      if (!this.#dispatcher.hasHandlers) return;
      if (shutdown().hasWorkers) return this.#exitSoon();
      this.#warn("exiting, because handlers of released tasks are still running");
      process.exit();
    }, delay).unref();
  }

  #allowCleanup(): Promise<void> {
    const { exitTimeout } = this.#settings;
    return new Promise((resolve) => {
      const expire = (): void => {
        if (exitTimeout !== undefined || !this.#isAwaited) resolve();
        else this.#warn("the process is still running after a signal stopped its worker: set exitTimeout to end it");
      };
      const delay = exitTimeout ?? EXIT_TIMEOUT;
      if (delay <= LONGEST_TIMER) setTimeout(expire, delay).unref();
    });
  }

  /** Releases the tasks that the application's own shutdown hook is cutting off. Otherwise they would count a worker death. */
  #exiting(): void {
    const { size } = this.#dispatcher.running;
    const advice = "await worker.stop() in the shutdown hook to let them finish";
    if (size > 0) this.#warn(`the process is exiting, so ${size} running tasks are released: ${advice}`);
    void this.#executor.close();
    if (this.#session?.isOpen && !this.#session.hasUnreportedDeath) this.#session.heartbeats.closeSession();
  }

  /** Waits until a condition holds, the time is up, or the signal is aborted. */
  #until(condition: () => boolean, limit: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (condition() || signal?.aborted) return resolve();
      const done = (): void => {
        this.#onChange = undefined;
        clearTimeout(timer);
        forget();
        resolve();
      };
      const timer = limit < LONGEST_TIMER ? setTimeout(done, limit) : undefined;
      const forget = onAbort(signal, done);
      this.#onChange = () => condition() && done();
    });
  }

  async #finishWhenEmpty(session: Session): Promise<void> {
    const { signal } = this.#ending;
    const idle = (): boolean => session.leases.size === 0;
    for (let pause = 20; session.isOpen && !signal.aborted; pause = idle() ? Math.min(2 * pause, 1000) : 20) {
      if (idle()) {
        const w = await this.client
          .call<{ has_backlog?: boolean; worker: { running: number } }>("GET", `/workers/${session.id}`, undefined, {
            signal,
          })
          .catch(() => undefined);
        if (w?.has_backlog === false && w.worker.running === 0 && idle()) return this.#finish("empty");
      }
      await sleep(pause, signal);
    }
  }

  #freed(): void {
    if (this.#dispatcher.remaining <= 0) this.#finish("enough");
    this.#session?.flushSoon(); // the handler may have belonged to an earlier session
    this.#onChange?.();
  }

  #settled({ given, ran, task, outcome, stopped, isGivenUp, isLastAttempt: last }: Lease, recorded: boolean): void {
    this.#onChange?.();
    if (!ran || !outcome) return;
    if (recorded) this.#stats[outcome.kind]++;
    else if (outcome.kind !== "released") this.#stats.refused++;
    if (!task) return;
    if (!recorded) {
      // The server records a timeout by itself, usually just before the worker reports it.
      if (stopped === "timeout") this.#notify("failed", task, new Stopped("timeout"), last);
    } else if (outcome.kind === "completed") this.#notify("completed", task, outcome.result);
    else if (outcome.kind === "snoozed") this.#notify("snoozed", task, outcome.delay);
    else if (outcome.kind === "suspended") this.#notify("suspended", task);
    else if (outcome.kind === "failed" && isGivenUp) this.#notify("failed", task, outcome.error, true);
    else if (outcome.kind === "failed" && outcome.crashed) {
      const report = this.#crashed(task, given.attempt, outcome.error).finally(() => this.#crashReports.delete(report));
      this.#crashReports.add(report);
    } else if (outcome.kind === "failed") this.#notify("failed", task, outcome.error, outcome.permanent || last);
  }

  /** Reports the crash of a sandbox. The server decides whether it was the last, so it is asked. */
  async #crashed(task: RunningTask, attempt: number | undefined, error: unknown): Promise<void> {
    const options = { omitPayload: true, signal: AbortSignal.timeout(STOP_TIMEOUT) };
    const now = await this.client.get(task.id, options).catch(() => undefined);
    const final = now?.state === "dead_letter" && now.attempt === attempt;
    if (final) this.#warn(`task ${task.id} (${task.kind}) is a dead letter, because it crashed its sandbox`);
    this.#notify("failed", task, error, final);
  }

  #unexpected(task: RunningTask, error: unknown): void {
    unexpectedErrors.publish({ task, error, urls: this.client.link.connection.urls } satisfies UnexpectedError);
    this.#notify("unexpected", task, error, this.#failedTasks.add(task.id));
  }

  #stuck(lease: Lease, isStuck: boolean): void {
    const { size } = this.#dispatcher.stuck;
    if (!isStuck) {
      this.client.link.logger.info(`rowlock: the stuck handler of ${lease} has returned; ${size} remain`);
      return;
    }
    const advice = "pass t.signal on, or use sandboxed() to make it killable";
    this.#warn(`the handler of ${lease} is still running after its timeout, so the worker is unhealthy: ${advice}`);
    if (lease.task) this.#notify("stuck", lease.task);
    if (size <= this.#settings.maxStuck) return;
    this.#failure ??= new RowlockError(
      "state",
      `the worker stopped because ${size} handlers are stuck: restart the process`,
      {
        reason: "stuck_handlers",
      },
    );
    void this.stop();
  }

  /** Emits an event. A listener that throws does not affect the task or other listeners. */
  #notify<K extends keyof WorkerEvents>(event: K, ...args: WorkerEvents[K]): void {
    if (this.listenerCount(event) === 0) return;
    for (const listener of (this as EventEmitter).rawListeners(event)) {
      Promise.try(() => listener.apply(this, args)).catch((e) =>
        logDisclosed(
          this.client.link.logger,
          this.client.codec,
          `a listener for "${event}" failed: ${traceOf(e)}`,
          `a listener for "${event}" failed: ${classOf(e)}`,
        ),
      );
    }
  }

  #pulse(): void {
    this.#stalledSince(0);
    this.#lastPulse = performance.now();
    this.#board.pulse();
  }

  #stalledSince(time: number): boolean {
    const now = performance.now();
    if (now - this.#lastPulse > STALL) this.#lastStall = now;
    return this.#lastStall > time;
  }

  #warn(message: string): void {
    this.client.link.logger.warn(`rowlock: ${message}`);
  }
}
