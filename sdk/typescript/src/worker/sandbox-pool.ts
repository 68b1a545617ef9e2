// The worker's side of the child processes that run sandboxed handlers. The other side is sandbox-process.ts.

import { type ChildProcess, spawn } from "node:child_process";
import { clearTimeout, setImmediate, setTimeout } from "../clock.js";
import { isError, RowlockError } from "../errors.js";
import { onAbort } from "../signals.js";
import { CLASSES } from "../steps/errors.js";
import { scopeOf } from "../steps/scope.js";
import type { JournalStore } from "../steps/store.js";
import { contentOf, isDropped } from "../values/json.js";
import { Crashed, disclosing, Permanent, RetryAfter, Snooze } from "./errors.js";
import { sandboxProgram } from "./programs.js";
import type { RunningTask } from "./running.js";
import type { SandboxSpec } from "./sandbox.js";
import { journalData, serveJournal } from "./sandbox-journal.js";
import type { ErrorChain, FromSandbox, SandboxOutcome, ToSandbox, WorkerSettings } from "./sandbox-messages.js";
import { hintsOf, logError, type StepStream, stoppedBy, surroundingsOf } from "./surroundings.js";

/** @internal How long a handler that was told to stop may clean up. */
export const CLEANUP_TIME = 1_000;
/** Idle processes beyond the first are ended after this long. */
const IDLE_TIME = 30_000;
/** The program is the first message, because it would clutter process listings as an argument. */
const BOOTSTRAP = 'process.once("message", (program) => new Function("require", program)(require)) // rowlock sandbox';
/** Flags that are about the worker's own entry point. */
const OWN_FLAGS = /^-[ep]$|^--((eval|print|input-type)(=|$)|inspect|test|watch|hot)/;

/** @internal The processes of one sandboxed kind. There is one for each running task, and they are reused. */
export class SandboxPool {
  readonly #all = new Set<Sandbox>();
  /** With the timers that end them, the most recently used last. */
  readonly #idle = new Map<Sandbox, NodeJS.Timeout>();
  #closed = false;

  constructor(
    private readonly spec: SandboxSpec,
    private readonly settings: WorkerSettings,
  ) {}

  async start(): Promise<void> {
    // Otherwise each sandbox would start another, without end.
    if (process.env.ROWLOCK_SANDBOX_PARENT === String(process.ppid)) {
      throw new RowlockError(
        "invalid",
        "a sandboxed module must not start a worker: move the handler to a module of its own",
      );
    }
    const sandbox = this.#spawn();
    this.#putBack(sandbox);
    const error = await sandbox.loaded;
    if (error)
      throw new RowlockError("invalid", `the sandbox for ${this.spec.module} failed to start: ${error.message}`, {
        cause: error,
      });
  }

  /** Behaves like the handler: returns its result or throws its error. */
  async run(task: RunningTask): Promise<unknown> {
    const sandbox = [...this.#idle.keys()].at(-1) ?? this.#spawn();
    this.#take(sandbox);
    try {
      const scope = scopeOf(task);
      scope.missedInSandbox = [];
      const outcome = await sandbox.run(task);
      scope.missedInSandbox = outcome.missed ?? [];
      if (outcome.kind === "suspended" || outcome.kind === "released") return scope.start().interrupt(outcome);
      return resultOf(outcome);
    } finally {
      if (sandbox.reusable) this.#putBack(sandbox);
      else {
        sandbox.kill();
        // Starting the replacement now keeps its startup out of the next task's timeout.
        if (this.#idle.size === 0 && !this.#closed) this.#putBack(this.#spawn());
      }
    }
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const sandbox of this.#all) sandbox.kill();
    await Promise.all([...this.#all].map((sandbox) => sandbox.exited));
  }

  #spawn(): Sandbox {
    const sandbox = new Sandbox(this.spec, this.settings);
    this.#all.add(sandbox);
    void sandbox.exited.then(() => {
      this.#all.delete(sandbox);
      this.#take(sandbox);
    });
    return sandbox;
  }

  #take(sandbox: Sandbox): void {
    clearTimeout(this.#idle.get(sandbox));
    this.#idle.delete(sandbox);
  }

  #putBack(sandbox: Sandbox): void {
    const expire = (): void => {
      if (this.#idle.size === 1) return;
      this.#take(sandbox);
      sandbox.kill();
    };
    this.#idle.set(sandbox, setTimeout(expire, IDLE_TIME).unref());
  }
}

/** One child process. */
class Sandbox {
  /** Resolves when the module is loaded, or with the reason why it could not be. */
  readonly loaded: Promise<Error | undefined>;
  /** Resolves when the process is gone, with the reason. */
  readonly exited: Promise<Error>;
  reusable = true;
  readonly #process: ChildProcess;
  #current: { task: RunningTask; store: JournalStore; resolve: (end: SandboxOutcome | Error) => void } | undefined;
  /** The open streams of the current task, by their numbers. */
  readonly #streams = new Map<number, StepStream | undefined>();
  #exit: Error | undefined;
  #tasks = 0;
  /** Whether the current handler has taken its task's signal. */
  #listens = false;

  constructor(
    private readonly spec: SandboxSpec,
    settings: WorkerSettings,
  ) {
    const heap = spec.maxMemory && !process.versions.bun ? [`--max-old-space-size=${spec.maxMemory}`] : [];
    const child = spawn(process.execPath, [...(spec.execArgv ?? inheritedFlags()), ...heap, "-e", BOOTSTRAP], {
      env: { ...process.env, ...spec.env, ROWLOCK_SANDBOX_PARENT: String(process.pid) },
      stdio: ["ignore", "inherit", "inherit", "ipc"],
      serialization: "advanced",
      detached: process.platform !== "win32", // its own process group, so that its children can be killed with it
    });
    this.#process = child;
    let fatal: Error | undefined;
    this.exited = new Promise<Error>((resolve) => {
      child.on("error", (e) => child.pid === undefined && resolve(e));
      child.on("exit", (code, signal) => {
        // The last messages can arrive just after this event.
        setImmediate(() =>
          resolve(
            disclosing(
              new Crashed(`the sandbox process exited with ${signal ?? `code ${code}`}`, fatal && { cause: fatal }),
            ),
          ),
        );
      });
    }).then((error) => {
      this.kill(); // its children
      this.#exit = error;
      this.#current?.resolve(error);
      return error;
    });
    this.loaded = new Promise((resolve) => {
      void this.exited.then((error) => resolve(fatal ?? error));
      child.on("message", (m: FromSandbox) => {
        if ("loaded" in m) resolve(undefined);
        else if ("fatal" in m) {
          fatal ??= errorOf(m.fatal);
          this.reusable = false;
        } else if (!fatal) this.#receive(m);
      });
    });
    this.#send(sandboxProgram);
    this.#send({ load: { module: spec.module, kind: spec.kind, needsSchemas: spec.needsSchemas, ...settings } });
  }

  /** Runs a task. If it is stopped, this throws only after the handler has returned or the process is gone. */
  async run(task: RunningTask): Promise<SandboxOutcome> {
    const { signal, log: _log, output: _output, progress: _progress, parent: _parent, ...data } = task;
    let timer: NodeJS.Timeout | undefined;
    let forget = (): void => {};
    try {
      const unready = await new Promise<Error | undefined>((resolve) => {
        forget = onAbort(signal, () => resolve(undefined));
        void this.loaded.then(resolve);
      });
      forget();
      signal.throwIfAborted();
      // Not a crash, because the task is not to blame.
      if (unready || this.#exit) throw new Error(`the sandbox failed to start: ${(unready ?? this.#exit)?.message}`);
      forget = onAbort(signal, () => {
        const why = stoppedBy(signal) ?? "shutdown";
        this.#send({ stop: why });
        // The next attempt may start soon, so only a handler that can notice its timeout gets time to clean up.
        const isUrgent = why === "lease_lost" || (why === "timeout" && !this.#listens);
        timer = setTimeout(() => this.kill(), isUrgent ? 0 : CLEANUP_TIME);
      });
      const end = await new Promise<SandboxOutcome | Error>((resolve) => {
        const store = surroundingsOf(task).journal();
        const journal = journalData(store);
        this.#current = { task, store, resolve };
        store.terms.onCancelling = () => this.#current?.store === store && this.#send({ cancelling: true });
        this.#listens = false;
        this.#send({ run: Object.fromEntries(Object.entries(data)) as typeof data, hints: hintsOf(task), journal });
      });
      if (!isError(end)) return end;
      throw signal.aborted ? new Error("the sandbox process was killed", { cause: signal.reason }) : end;
    } finally {
      this.#current = undefined;
      for (const number of this.#streams.keys()) this.#endStream(number);
      clearTimeout(timer);
      forget();
    }
  }

  /** Kills the process and any processes that it started. */
  kill(): void {
    this.reusable = false;
    if (this.#exit || this.#process.pid === undefined) return;
    try {
      process.kill(-this.#process.pid, "SIGKILL");
    } catch {
      this.#process.kill("SIGKILL"); // the group is empty, or this is Windows
    }
  }

  #receive(m: Exclude<FromSandbox, { loaded: true } | { fatal: ErrorChain }>): void {
    if (!this.#current) return;
    const { task, store, resolve } = this.#current;
    if ("log" in m) task.log[m.log]("%s", m.message);
    else if ("request" in m) void serveJournal(store, m.request).then((response) => this.#send({ response }));
    else if ("unexpected" in m) surroundingsOf(task).unexpected?.(errorOf(m.unexpected));
    else if ("listens" in m) this.#listens = true;
    else if ("output" in m) task.output(m.output);
    else if ("logError" in m) logError(task, ...m.logError);
    else if ("openStream" in m) this.#streams.set(m.openStream, surroundingsOf(task).stream?.(m.step, m.iteration));
    else if ("stream" in m) this.#streams.get(m.stream)?.write(m.text);
    else if ("endStream" in m) this.#endStream(m.endStream);
    else if ("runningStep" in m) surroundingsOf(task).runningStep?.(m.runningStep, m.isRunning);
    else if ("percent" in m) task.progress(m.percent, m.message);
    else if ("outcome" in m) {
      const { maxTasks = Number.POSITIVE_INFINITY, maxMemory = Number.POSITIVE_INFINITY } = this.spec;
      // A handler that was told to stop may have left work running.
      if (++this.#tasks >= maxTasks || m.memory > maxMemory * 2 ** 20 || task.signal.aborted) this.reusable = false;
      resolve(m.outcome);
    }
  }

  #endStream(number: number): void {
    this.#streams.get(number)?.end();
    this.#streams.delete(number);
  }

  #send(message: ToSandbox | string): void {
    if (this.#process.connected) this.#process.send(message, () => {}); // if it fails, the process is exiting
  }
}

/** Returns the worker's flags except OWN_FLAGS. An argument without a leading dash belongs to the preceding flag. */
function inheritedFlags(): string[] {
  let isOwn = false;
  return process.execArgv.filter((argument) => {
    if (argument.startsWith("-")) isOwn = OWN_FLAGS.test(argument);
    return !isOwn;
  });
}

function errorOf([first, ...causes]: ErrorChain): Error {
  const { type, disclosed, ...fields } = { ...first };
  const error = new Error(first?.message, causes.length > 0 ? { cause: errorOf(causes) } : undefined);
  if (disclosed) disclosing(error, disclosed);
  return Object.defineProperty(Object.assign(error, fields), CLASSES, { value: [type] });
}

function resultOf(o: Exclude<SandboxOutcome, { kind: "suspended" | "released" }>): unknown {
  if (o.kind === "completed") return o.raw || isDropped(o.bytes) ? o.bytes : contentOf(o.bytes);
  if (o.kind === "snoozed") throw new Snooze(o.delay, o.keyHold && { holdKey: true, ...o.keyHold });
  const error = errorOf(o.chain);
  if (o.permanent) throw new Permanent(error);
  throw o.retryAfter !== undefined ? new RetryAfter(error, o.retryAfter) : error;
}
