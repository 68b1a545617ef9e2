// The worker's side of one sandbox process. The other side is sandbox-process.ts.
import { type ChildProcess, spawn } from "node:child_process";
import { clearTimeout, setImmediate, setTimeout } from "../clock.js";
import { isError } from "../errors.js";
import { onAbort } from "../signals.js";
import { Crashed, disclosing } from "./errors.js";
import { sandboxProgram } from "./programs.js";
import type { RunningTask } from "./running.js";
import type { SandboxSpec } from "./sandbox.js";
import type { FromSandbox, ToSandbox, WorkerSettings } from "./sandbox-messages.js";
import { type SandboxOutcome, unpackError } from "./sandbox-outcome.js";
import { SandboxRun } from "./sandbox-run.js";
import { stoppedBy } from "./surroundings.js";

/** How many milliseconds a handler that was told to stop may clean up. */
export const CLEANUP_TIME = 1_000;

/** The program is the first message, because it would clutter process listings as an argument. */
const BOOTSTRAP = 'process.once("message", (program) => new Function("require", program)(require)) // rowlock sandbox';
/** Flags that are about the worker's own entry point. */
const OWN_FLAGS = /^-[ep]$|^--((eval|print|input-type)(=|$)|inspect|test|watch|hot)/;
const MEBIBYTE = 2 ** 20;

/** The state of a process. It only moves down this list, and can skip states. */
type State =
  | { name: "usable" }
  /** It gets no more tasks, because it has reached a limit or was killed. */
  | { name: "retired" }
  /** It has reported an uncaught error, and is about to exit. Its further messages are ignored. */
  | { name: "dying"; cause: Error }
  | { name: "exited"; error: Error };

/** A child process that runs one task at a time. */
export class Sandbox {
  #state: State = { name: "usable" };
  readonly #process: ChildProcess;
  readonly #loaded = Promise.withResolvers<Error | undefined>();
  readonly #exited = Promise.withResolvers<void>();
  /** The running task, and the function that takes its outcome or the error of the process. */
  #current: { run: SandboxRun; settle(end: SandboxOutcome | Error): void } | undefined;
  #finishedTasks = 0;

  constructor(
    private readonly spec: SandboxSpec,
    settings: WorkerSettings,
  ) {
    this.#process = spawnProcess(spec);
    this.#process.on("message", (message: FromSandbox) => this.#receive(message));
    this.#process.on("error", (error) => {
      const hasStarted = this.#process.pid !== undefined;
      if (!hasStarted) this.#end(error);
    });
    // The last messages can arrive just after this event.
    this.#process.on("exit", (code, signal) => setImmediate(() => this.#crashed(signal ?? `code ${code}`)));

    const { module, kind, needsSchemas } = spec;
    this.#send(sandboxProgram);
    this.#send({ type: "load", location: { module, kind, needsSchemas }, settings });
  }

  /** Resolves when the module is loaded, or with the reason why it could not be. */
  get loaded(): Promise<Error | undefined> {
    return this.#loaded.promise;
  }

  /** Resolves when the process is gone. */
  get exited(): Promise<void> {
    return this.#exited.promise;
  }

  get isUsable(): boolean {
    return this.#state.name === "usable";
  }

  /** Runs a task. If it is stopped, this throws only after the handler has returned or the process is gone. */
  async run(task: RunningTask): Promise<SandboxOutcome> {
    const { signal } = task;
    const loadError = await this.#awaitLoad(signal);
    signal.throwIfAborted();

    // This is not a crash, because the task is not to blame.
    const startError = loadError ?? (this.#state.name === "exited" ? this.#state.error : undefined);
    if (startError) throw new Error(`the sandbox failed to start: ${startError.message}`);

    const end = await this.#awaitEnd(new SandboxRun(task, (message) => this.#send(message)));
    if (!isError(end)) return end;
    throw signal.aborted ? new Error("the sandbox process was killed", { cause: signal.reason }) : end;
  }

  /** Kills the process and any processes that it started. */
  kill(): void {
    this.#retire();
    const { pid } = this.#process;
    if (this.#state.name === "exited" || pid === undefined) return;
    try {
      process.kill(-pid, "SIGKILL");
    } catch {
      this.#process.kill("SIGKILL"); // the group is empty, or this is Windows
    }
  }

  /** Like `loaded`, but it also resolves when the signal is aborted. */
  #awaitLoad(signal: AbortSignal): Promise<Error | undefined> {
    return new Promise((resolve) => {
      const forgetSignal = onAbort(signal, () => resolve(undefined));
      void this.loaded.then(resolve).finally(forgetSignal);
    });
  }

  /** Starts a task and waits for its end. If the task is stopped and its handler does not return in time, the process is killed. */
  async #awaitEnd(run: SandboxRun): Promise<SandboxOutcome | Error> {
    const { signal } = run.task;
    let killTimer: NodeJS.Timeout | undefined;
    const forgetSignal = onAbort(signal, () => {
      const why = stoppedBy(signal) ?? "shutdown";
      this.#send({ type: "stop", why });
      // The next attempt may start soon, so only a handler that can notice its timeout gets time to clean up.
      const isUrgent = why === "lease_lost" || (why === "timeout" && !run.listens);
      killTimer = setTimeout(() => this.kill(), isUrgent ? 0 : CLEANUP_TIME);
    });
    try {
      return await new Promise((settle) => {
        this.#current = { run, settle };
        run.start();
      });
    } finally {
      this.#current = undefined;
      run.end();
      clearTimeout(killTimer);
      forgetSignal();
    }
  }

  #receive(message: FromSandbox): void {
    if (this.#state.name === "dying" || this.#state.name === "exited") return;
    switch (message.type) {
      case "loaded":
        this.#loaded.resolve(undefined);
        break;
      case "fatal":
        this.#state = { name: "dying", cause: unpackError(message.error) };
        break;
      case "outcome":
        this.#finished(message.outcome, message.memory);
        break;
      default:
        this.#current?.run.receive(message);
    }
  }

  #finished(outcome: SandboxOutcome, memory: number): void {
    if (!this.#current) return;
    this.#finishedTasks++;

    const { maxTasks = Number.POSITIVE_INFINITY, maxMemory = Number.POSITIVE_INFINITY } = this.spec;
    const isWornOut = this.#finishedTasks >= maxTasks || memory > maxMemory * MEBIBYTE;
    const mayHaveLeftWork = this.#current.run.task.signal.aborted;
    if (isWornOut || mayHaveLeftWork) this.#retire();
    this.#current.settle(outcome);
  }

  #retire(): void {
    if (this.isUsable) this.#state = { name: "retired" };
  }

  /** Handles the exit of the process. `how` is its signal or its code. */
  #crashed(how: string): void {
    const cause = this.#state.name === "dying" ? this.#state.cause : undefined;
    if (cause) this.#loaded.resolve(cause);
    this.#end(disclosing(new Crashed(`the sandbox process exited with ${how}`, cause && { cause })));
  }

  #end(error: Error): void {
    this.kill(); // its children
    this.#state = { name: "exited", error };
    this.#loaded.resolve(error);
    this.#current?.settle(error);
    this.#exited.resolve();
  }

  #send(message: ToSandbox | string): void {
    if (this.#process.connected) this.#process.send(message, () => {}); // if it fails, the process is exiting
  }
}

function spawnProcess({ execArgv, maxMemory, env }: SandboxSpec): ChildProcess {
  const flags = [...(execArgv ?? inheritedFlags())];
  if (maxMemory && !process.versions.bun) flags.push(`--max-old-space-size=${maxMemory}`);
  return spawn(process.execPath, [...flags, "-e", BOOTSTRAP], {
    env: { ...process.env, ...env, ROWLOCK_SANDBOX_PARENT: String(process.pid) },
    stdio: ["ignore", "inherit", "inherit", "ipc"],
    serialization: "advanced",
    detached: process.platform !== "win32", // its own process group, so that its children can be killed with it
  });
}

/** Returns the worker's flags except `OWN_FLAGS`. An argument without a leading dash belongs to the preceding flag. */
function inheritedFlags(): string[] {
  let isOwn = false;
  return process.execArgv.filter((argument) => {
    if (argument.startsWith("-")) isOwn = OWN_FLAGS.test(argument);
    return !isOwn;
  });
}
