// The program of a process that runs a sandboxed handler, one task at a time. The worker's side is sandbox-child.ts. See programs.ts for
// how it is loaded.
import { Worker as Thread } from "node:worker_threads";
import { type Codec, DEFERRED, PLAIN } from "../codec.js";
import { noteCancelling } from "../steps/store.js";
import type { AnyHandledTask } from "../task.js";
import { runAttempt } from "./attempt.js";
import { captureConsole } from "./console.js";
import { type StopCause, Stopped } from "./errors.js";
import type { TaskLog } from "./running.js";
import { type JournalData, SandboxStore } from "./sandbox-journal.js";
import type { Assignment, FromSandbox, Report, ToSandbox, WorkerSettings } from "./sandbox-messages.js";
import { findHandler, type HandlerLocation } from "./sandbox-module.js";
import { packError, packOutcome } from "./sandbox-outcome.js";
import { connect, type StepStream, type Surroundings } from "./surroundings.js";

/** Kills this process and its children when the worker is gone. It is a thread because a handler may block the event loop. */
const WATCHDOG = `
  const parent = require("node:worker_threads").workerData;
  setInterval(() => {
    try { if (process.ppid === parent) return process.kill(parent, 0); } catch {}
    try { process.kill(-process.pid, "SIGKILL"); } catch { process.kill(process.pid, "SIGKILL"); }
  }, 250);
`;

/** Sends a message to the worker. It is bound now, because the handler's module may replace `process.send`. */
const send = process.send?.bind(process) as (message: FromSandbox, sent?: () => void) => void;

/** Connects one task to the worker. `Surroundings` documents its public members. */
class SandboxSurroundings implements Surroundings {
  readonly #controller = new AbortController();
  readonly #store: SandboxStore;
  #listens = false;
  /** The number of streams that the task has started. */
  #streams = 0;
  #hasEnded = false;

  constructor(journal: JournalData) {
    const { signal } = this.#controller;
    this.#store = new SandboxStore(journal, signal, (request) => this.#report({ type: "journal", request }));
  }

  get signal(): AbortSignal {
    if (!this.#listens) this.#report({ type: "listens" });
    this.#listens = true;
    return this.#controller.signal;
  }

  journal(): SandboxStore {
    return this.#store;
  }

  log(level: keyof TaskLog, message: string): void {
    this.#report({ type: "log", level, message });
  }

  logError(what: string, trace: string, disclosed: string): void {
    this.#report({ type: "logError", what, trace, disclosed });
  }

  output(text: string | Uint8Array): void {
    this.#report({ type: "output", text });
  }

  progress(percent: number, message: string): void {
    this.#report({ type: "progress", percent, message });
  }

  unexpected(error: unknown): void {
    this.#report({ type: "unexpected", error: packError(error) });
  }

  runningStep(name: string, isRunning: boolean): void {
    this.#report({ type: "runningStep", name, isRunning });
  }

  stream(step: string, iteration: number): StepStream {
    this.#streams++;
    const stream = this.#streams;
    this.#report({ type: "openStream", stream, step, iteration });
    return {
      write: (text) => this.#report({ type: "writeStream", stream, text }),
      end: () => this.#report({ type: "endStream", stream }),
    };
  }

  /** Tells the handler to stop. */
  stop(why: StopCause): void {
    this.#controller.abort(new Stopped(why));
  }

  /** Sends no more reports. Callbacks that outlive their task must not write to the next one. */
  end(): void {
    this.#hasEnded = true;
  }

  #report(report: Report): void {
    if (!this.#hasEnded) send(report);
  }
}

/** Follows the worker's messages. The worker sends a task only after `loaded`, and after the outcome of the previous one. */
class SandboxProcess {
  #loaded: { type: AnyHandledTask; codec: Codec } | undefined;
  #running: SandboxSurroundings | undefined;

  async receive(message: ToSandbox): Promise<void> {
    switch (message.type) {
      case "load":
        return this.#load(message.location, message.settings);
      case "run":
        return this.#run(message.assignment);
      case "journal":
        return this.#running?.journal().receive(message.response);
      case "cancelling":
        return this.#running && noteCancelling(this.#running.journal().terms);
      case "stop":
        return this.#running?.stop(message.why);
    }
  }

  async #load(location: HandlerLocation, settings: WorkerSettings): Promise<void> {
    if (settings.captureConsole) captureConsole();
    this.#loaded = {
      type: findHandler(await import(location.module), location),
      codec: settings.codecMayShrink ? DEFERRED : PLAIN,
    };
    send({ type: "loaded" });
  }

  async #run({ task, hints, journal }: Assignment): Promise<void> {
    if (!this.#loaded) throw new Error("the sandbox got a task before its module was loaded");

    const surroundings = new SandboxSurroundings(journal);
    this.#running = surroundings;
    const outcome = await runAttempt(connect(task, hints, surroundings), { ...this.#loaded, ignoresStop: true });
    surroundings.end();
    this.#running = undefined;
    send({ type: "outcome", outcome: packOutcome(outcome), memory: process.memoryUsage.rss() });
  }
}

function die(error: unknown): void {
  send({ type: "fatal", error: packError(error) }, () => process.exit(1));
}

function main(): void {
  const parent = Number(process.env.ROWLOCK_SANDBOX_PARENT);
  new Thread(WATCHDOG, { eval: true, execArgv: [], env: {}, workerData: parent });

  // Process managers signal every process of a service, but it is the worker that decides when handlers stop.
  for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"]) process.on(signal, () => {});
  process.on("uncaughtException", die);
  process.on("unhandledRejection", die);

  const sandbox = new SandboxProcess();
  process.on("message", (message: ToSandbox) => void sandbox.receive(message).catch(die));
}

main();
