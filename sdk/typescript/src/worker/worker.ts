// A worker's life, from `run` to its end. The parts that it connects do the work:
//
// - A `Session` leases tasks and sends their outcomes. If it is lost, the worker opens another.
// - The `Dispatcher` decides when each task starts and stops.
// - The `Executor` runs the handlers.
// - The `Reporter` counts outcomes and emits events.
// - `Drain` winds up the running tasks, and `Exit` connects the worker to the signals of its process.
import { EventEmitter } from "node:events";
import { sleep } from "../duration.js";
import { isOutage, RowlockError } from "../errors.js";
import { onAbort } from "../signals.js";
import type { AnyHandledTask } from "../task.js";
import { checkNone, isRecord } from "../unknown-options.js";
import { type Settings, settingsOf, type WorkerConfig } from "./config.js";
import { captureConsole } from "./console.js";
import { Dispatcher } from "./dispatcher.js";
import { Drain } from "./drain.js";
import { Reporter, type WorkerEvents, type WorkerStats } from "./events.js";
import { Executor } from "./executor.js";
import { Exit } from "./exit.js";
import { Handlers } from "./handlers.js";
import { serveHealth } from "./health.js";
import type { Lease } from "./lease.js";
import { LeaseBoard } from "./lease-board.js";
import { Pulse } from "./pulse.js";
import { currentTask } from "./running.js";
import { Session, type SessionOwner } from "./session.js";
import { shutdown } from "./shutdown.js";
import { awaitEmpty } from "./until-empty.js";
import type { WorkerClient } from "./worker-client.js";

/** Why a worker ended: it was stopped, an operator drained it, its queues were empty, or it reached `maxTasks`. */
export type WorkerEnd = "stopped" | "drained" | "empty" | "enough";

/** The pause before a worker tries again to declare its schedules, in milliseconds. */
const SCHEDULES_PAUSE = 1_000;

/** Leases tasks and runs their handlers. */
export class Worker extends EventEmitter<WorkerEvents> {
  /** @internal `useServer` sends it to the test's server. */
  readonly client: WorkerClient;
  readonly #settings: Settings;
  readonly #board = new LeaseBoard();
  readonly #pulse = new Pulse(this.#board);
  readonly #reporter: Reporter;
  readonly #executor: Executor;
  readonly #dispatcher: Dispatcher;
  readonly #drain: Drain;
  readonly #exit: Exit;

  /** Set by the first call of `run`. */
  #run: Promise<WorkerEnd> | undefined;
  readonly #ready = Promise.withResolvers<void>();
  /** The latest session. It is undefined until the worker has registered. */
  #session: Session | undefined;
  /** Aborted when the worker takes no more tasks. Its reason is the `WorkerEnd`, so the first one counts. */
  readonly #ending = new AbortController();
  /** The error with which `run` rejects, after the worker has stopped itself. */
  #failure: Error | undefined;
  /** Set from a crash of the heartbeat thread until the next outcome is recorded. */
  #hasBrokenHeartbeats = false;

  /** @internal Use Client.worker. */
  constructor(client: WorkerClient, tasks: AnyHandledTask | readonly AnyHandledTask[], config: WorkerConfig = {}) {
    super();
    const handlers = new Handlers([tasks].flat());
    const settings = settingsOf(config, handlers.served);
    const warn = (message: string): void => this.#warn(message);

    this.client = client;
    this.#settings = settings;
    this.#reporter = new Reporter(this as EventEmitter, client);
    this.#executor = new Executor({ client, handlers, settings, listener: this.#reporter });
    this.#dispatcher = new Dispatcher(settings, this.#board, {
      execute: (lease) => this.#executor.execute(lease),
      freed: () => this.#freed(),
      stuck: (lease) => this.#stuck(lease),
      unstuck: (lease) => this.#unstuck(lease),
      warn,
    });
    this.#drain = new Drain(this.#dispatcher, warn);
    this.#exit = new Exit({
      settings,
      dispatcher: this.#dispatcher,
      stop: () => void this.stop(),
      closeNow: () => this.#closeNow(),
      warn,
    });
    this.#ready.promise.catch(() => {}); // nobody has to wait for it
  }

  /** The name that operators see. */
  get name(): string {
    return this.#settings.name;
  }

  get stats(): WorkerStats {
    return { ...this.#reporter.counts, running: this.#dispatcher.running.size };
  }

  /**
   * False while a handler is still running after its timeout, and from a crash of the heartbeat thread until the next outcome is
   * recorded. Use it in a liveness probe.
   */
  get healthy(): boolean {
    return this.#whyUnhealthy() === undefined;
  }

  /** Resolves when the worker has registered with the cluster. Rejects if it is refused or stopped before that. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** Runs tasks until the worker is stopped. It waits while the cluster is unreachable, and rejects if the cluster refuses the worker. */
  run(...unused: []): Promise<WorkerEnd> {
    checkNone("worker.run", unused);
    if (this.#run !== undefined) {
      return Promise.reject(new RowlockError("invalid", "a worker runs only once: create another with client.worker"));
    }
    this.#run = this.#runToEnd();
    this.#run.catch(this.#ready.reject);
    return this.#exit.observe(this.#run);
  }

  /**
   * Stops gracefully: takes no more tasks, lets running handlers continue for the grace period, and then aborts their signals and
   * releases their tasks without counting an attempt. Resolves when `run` has ended, and never rejects. Called from one of the worker's
   * own handlers, it resolves immediately.
   */
  async stop(...unused: []): Promise<void> {
    checkNone("worker.stop", unused.filter(isRecord)); // as a listener, it gets the name of a signal
    this.#finish("stopped");
    this.#drain.startGracePeriod(this.#settings.gracePeriod);

    const caller = currentTask();
    const isOwnHandler = caller && this.#dispatcher.running.keys().some((lease) => lease.task === caller);
    if (!isOwnHandler) await this.#run?.catch(() => {});
  }

  /** @internal Stops because the client is closing: without a grace period, unless one has already begun. */
  async interrupt(): Promise<void> {
    this.#drain.startGracePeriod(0);
    void this.stop();
    await this.#run?.catch(() => {});
  }

  async #runToEnd(): Promise<WorkerEnd> {
    await this.#supervise();
    if (this.#failure) throw this.#failure;
    this.#exit.ended();
    return this.#ending.signal.reason;
  }

  /** Sets up and tears down everything that outlives a session. */
  async #supervise(): Promise<void> {
    const { signal, health } = this.#settings;
    if (signal?.aborted) void this.stop();

    // Leaving the shutdown can end the process, so it is first here and last to be undone.
    using undo = new DisposableStack();
    undo.defer(shutdown().add(this.#exit));
    undo.defer(onAbort(signal, () => void this.stop()));
    undo.defer(this.#pulse.start());
    if (this.#settings.captureConsole) undo.defer(captureConsole());
    this.client.workers.add(this);
    undo.defer(() => this.client.workers.delete(this));
    try {
      const checks = { live: () => this.#whyUnhealthy(), ready: () => this.#whyUnready() };
      if (health) undo.defer(await serveHealth(health, checks));
      if (!this.#ending.signal.aborted) await this.#unlessEnding(this.#executor.start());
      await this.#serve();
      await this.#drain.run(this.#session);
    } finally {
      this.#dispatcher.close();
      await Promise.all([this.#session?.close(), this.#executor.close(), this.#reporter.flush()]);
    }
  }

  /** Opens one session after another, until the worker ends. */
  async #serve(): Promise<void> {
    const { signal } = this.#ending;
    while (!signal.aborted) {
      const session = await this.#register();
      if (!session) return;

      this.#ready.resolve();
      this.#info(`worker ${this.name} is serving ${this.#settings.queues.join(", ")}`);
      session.flushSoon();
      if (this.#settings.untilEmpty) void this.#finishWhenEmpty(session);

      const error = await this.#unlessEnding(session.ended);
      if (error) throw error;
      if (!signal.aborted) await session.close();
    }
  }

  /** Opens a session. It returns undefined if the worker ends first. */
  async #register(): Promise<Session | undefined> {
    const { signal } = this.#ending;
    try {
      if (!this.#session) await this.#declareSchedules();
      this.#session = await Session.open(this.#sessionOwner(), signal);
      return this.#session;
    } catch (error) {
      if (signal.aborted) return undefined;
      throw error;
    }
  }

  async #declareSchedules(): Promise<void> {
    const { schedules } = this.#settings;
    if (!schedules) return;

    const { signal } = this.#ending;
    for (;;) {
      try {
        await this.client.schedules.sync(schedules, { signal });
        return;
      } catch (error) {
        if (!isOutage(error)) throw error;
        await sleep(SCHEDULES_PAUSE, signal);
      }
    }
  }

  #sessionOwner(): SessionOwner {
    return {
      client: this.client,
      settings: this.#settings,
      board: this.#board,
      room: (session, isPoll) => this.#dispatcher.room(session, isPoll),
      stalledSince: (time) => this.#pulse.stalledSince(time),
      accept: (leases) => this.#dispatcher.accept(leases),
      stop: (lease, why) => this.#dispatcher.stop(lease, why),
      settled: (lease, isRecorded) => this.#settled(lease, isRecorded),
      drain: () => this.#finish("drained"),
      heartbeatsCrashed: (error) => this.#heartbeatsCrashed(error),
    };
  }

  /** Returns the result of a promise, or undefined as soon as the worker takes no more tasks. */
  #unlessEnding<T>(promise: Promise<T>): Promise<T | undefined> {
    const { signal } = this.#ending;
    return new Promise((resolve, reject) => {
      if (signal.aborted) resolve(undefined);
      const forgetSignal = onAbort(signal, () => resolve(undefined));
      promise.then(resolve, reject).finally(forgetSignal);
    });
  }

  /** Takes no more tasks. */
  #finish(end: WorkerEnd): void {
    this.#ready.reject(new RowlockError("aborted", "the worker was stopped before it registered with the cluster"));
    this.#ending.abort(end);
    this.#dispatcher.close();
    this.#session?.stopPolling();
  }

  async #finishWhenEmpty(session: Session): Promise<void> {
    const isEmpty = await awaitEmpty(this.client, session, this.#ending.signal);
    if (isEmpty) this.#finish("empty");
  }

  #closeNow(): void {
    void this.#executor.close();
    this.#session?.closeNow();
  }

  #freed(): void {
    if (this.#dispatcher.remaining <= 0) this.#finish("enough");
    this.#session?.flushSoon(); // the handler may have belonged to an earlier session
    this.#drain.changed();
  }

  #settled(lease: Lease, isRecorded: boolean): void {
    if (isRecorded) this.#hasBrokenHeartbeats = false;
    this.#drain.changed();
    this.#reporter.settled(lease, isRecorded);
  }

  #stuck(lease: Lease): void {
    const { size } = this.#dispatcher.stuck;
    const advice = "pass t.signal on, or use sandboxed() to make it killable";
    this.#warn(`the handler of ${lease} is still running after its timeout, so the worker is unhealthy: ${advice}`);
    if (lease.task) this.#reporter.stuck(lease.task);
    if (size <= this.#settings.maxStuck) return;

    const message = `the worker stopped because ${size} handlers are stuck: restart the process`;
    this.#failure ??= new RowlockError("state", message, { reason: "stuck_handlers" });
    void this.stop();
  }

  #unstuck(lease: Lease): void {
    this.#info(`the stuck handler of ${lease} has returned; ${this.#dispatcher.stuck.size} remain`);
  }

  #heartbeatsCrashed(error: Error): void {
    this.#hasBrokenHeartbeats = true;
    this.#warn(`the heartbeat thread crashed, so the worker is unhealthy: ${error}`);
  }

  #whyUnhealthy(): string | undefined {
    const { size } = this.#dispatcher.stuck;
    if (size > 0) return `handlers ignore their timeout: ${size} still running`;
    return this.#hasBrokenHeartbeats ? "the heartbeat thread has crashed" : undefined;
  }

  #whyUnready(): string | undefined {
    return this.#session ? this.#whyUnhealthy() : "the worker has not registered with the servers";
  }

  #info(message: string): void {
    this.client.link.logger.info(`rowlock: ${message}`);
  }

  #warn(message: string): void {
    this.client.link.logger.warn(`rowlock: ${message}`);
  }
}
