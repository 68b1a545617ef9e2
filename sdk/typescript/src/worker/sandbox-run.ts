// The worker's side of one task in a sandbox: it passes the handler's reports to the task's surroundings.
import type { JournalStore } from "../steps/store.js";
import type { RunningTask } from "./running.js";
import { journalData, serveJournal } from "./sandbox-journal.js";
import type { Report, ToSandbox } from "./sandbox-messages.js";
import { unpackError } from "./sandbox-outcome.js";
import {
  hintsOf,
  logError,
  type StepStream,
  type Surroundings,
  surroundingsOf,
  type TaskData,
} from "./surroundings.js";

/** A task, from its assignment to a sandbox until its outcome or the end of the process. */
export class SandboxRun {
  readonly #surroundings: Surroundings;
  readonly #store: JournalStore;
  /** The open streams, by their numbers. */
  readonly #streams = new Map<number, StepStream | undefined>();
  #listens = false;
  #hasEnded = false;

  constructor(
    readonly task: RunningTask,
    private readonly send: (message: ToSandbox) => void,
  ) {
    this.#surroundings = surroundingsOf(task);
    this.#store = this.#surroundings.journal();
  }

  /** Whether the handler has taken its task's signal, and so can notice that it must stop. */
  get listens(): boolean {
    return this.#listens;
  }

  /** Sends the task. */
  start(): void {
    const journal = journalData(this.#store);
    this.#store.terms.onCancelling = () => {
      if (!this.#hasEnded) this.send({ type: "cancelling" });
    };
    this.send({ type: "run", assignment: { task: dataOf(this.task), hints: hintsOf(this.task), journal } });
  }

  receive(report: Report): void {
    switch (report.type) {
      case "log":
        this.task.log[report.level]("%s", report.message);
        break;
      case "logError":
        logError(this.task, report.what, report.trace, report.disclosed);
        break;
      case "output":
        this.task.output(report.text);
        break;
      case "progress":
        this.task.progress(report.percent, report.message);
        break;
      case "unexpected":
        this.#surroundings.unexpected?.(unpackError(report.error));
        break;
      case "runningStep":
        this.#surroundings.runningStep?.(report.name, report.isRunning);
        break;
      case "journal":
        void serveJournal(this.#store, report.request).then((response) => this.send({ type: "journal", response }));
        break;
      case "listens":
        this.#listens = true;
        break;
      case "openStream":
        this.#streams.set(report.stream, this.#surroundings.stream?.(report.step, report.iteration));
        break;
      case "writeStream":
        this.#streams.get(report.stream)?.write(report.text);
        break;
      case "endStream":
        this.#endStream(report.stream);
        break;
    }
  }

  /** Ends the streams that the handler has left open. */
  end(): void {
    this.#hasEnded = true;
    for (const stream of this.#streams.keys()) this.#endStream(stream);
  }

  #endStream(stream: number): void {
    this.#streams.get(stream)?.end();
    this.#streams.delete(stream);
  }
}

/** Returns the part of a task that can be cloned, which includes the fields that a middleware has added. */
function dataOf(task: RunningTask): TaskData {
  const { signal: _signal, log: _log, output: _output, progress: _progress, parent: _parent, ...data } = task;
  return Object.fromEntries(Object.entries(data)) as typeof data; // without the symbols
}
