// Carries what a handler reports (logs, output, progress and steps) to the worker's log, its listeners and the servers.
import { types } from "node:util";
import type { ApiClient } from "../api-client.js";
import { performance } from "../clock.js";
import { outputSubject } from "../codec.js";
import { messageOf } from "../errors.js";
import { type JournalAccess, LeaseStore } from "../steps/lease-store.js";
import type { JournalStore } from "../steps/store.js";
import { logDisclosed } from "../values/secrecy.js";
import { splitText, truncate } from "../values/text.js";
import type { Lease } from "./lease.js";
import { aside, type RunningTask, type TaskLog } from "./running.js";
import type { RunningStep } from "./step-board.js";
import type { StreamSender } from "./stream-sender.js";
import type { StepStream, Surroundings } from "./surroundings.js";

/** Output is sent in chunks of this many bytes. */
const MAX_CHUNK = 64 << 10;
/** The server keeps this many bytes of a progress message. */
const MAX_PROGRESS = 1 << 10;

/** What starts a line of each level in a task's output. */
const PREFIXES: Record<keyof TaskLog, string> = {
  debug: "debug: ",
  info: "",
  warn: "warning: ",
  error: "error: ",
};

/** Receives the events of a worker's attempts. See `WorkerEvents`. */
export interface AttemptListener {
  active(task: RunningTask): void;
  progress(task: RunningTask, percent: number, message: string): void;
  unexpected(task: RunningTask, error: unknown): void;
}

/** What all tasks of a worker share. */
export interface SharedByTasks {
  readonly client: Pick<ApiClient, "link" | "codec">;
  readonly concurrency: number;
  readonly listener: AttemptListener;
  readonly journals: JournalAccess;
  readonly streams: StreamSender;
}

/** Connects a handler's task to its lease. `Surroundings` documents its public members. */
export class LeaseSurroundings implements Surroundings {
  /** The number of streams that the lease has started. */
  #streams = 0;
  /** The steps whose functions are running, by name and oldest first. It is created by the first step. */
  #steps: Map<string, RunningStep> | undefined;

  constructor(
    private readonly lease: Lease,
    private readonly shared: SharedByTasks,
  ) {}

  get signal(): AbortSignal {
    return this.lease.signal;
  }

  get concurrency(): number {
    return this.shared.concurrency;
  }

  get warn(): (message: string, disclosed: string) => void {
    const { link, codec } = this.shared.client;
    return (message, disclosed) => aside(() => logDisclosed(link.logger, codec, message, disclosed));
  }

  journal(): JournalStore {
    return new LeaseStore(this.shared.journals, this.lease);
  }

  log(level: keyof TaskLog, message: string): void {
    this.output(`${PREFIXES[level]}${message}\n`);
    if (level === "debug") return;

    const { logger } = this.shared.client.link;
    const method = level === "info" ? "info" : "warn";
    aside(() => logger[method](`rowlock: ${this.lease}: ${message}`));
  }

  logError(what: string, trace: string, disclosed: string): void {
    this.output(`${PREFIXES.warn}${what}: ${trace}\n`);
    this.warn(`${this.lease}: ${what}: ${trace}`, `${this.lease}: ${what}: ${disclosed}`);
  }

  output(text: string | Uint8Array): void {
    const { codec } = this.shared.client;
    const subject = outputSubject(this.lease.given.id);
    const at = new Date().toISOString();
    const send = (chunk: Uint8Array): void => this.#sendOutput(chunk, at);
    const lose = (error: unknown): void => this.#loseOutput(error);

    const bytes = typeof text === "string" ? Buffer.from(text) : text;
    for (const chunk of splitText(bytes, MAX_CHUNK)) {
      try {
        // It is sent synchronously if possible, because the handler may block the thread next.
        const encoded = codec.encode(subject, chunk);
        if (types.isUint8Array(encoded)) {
          send(encoded);
        } else {
          Promise.resolve(encoded).then(send, lose);
        }
      } catch (error) {
        lose(error);
      }
    }
  }

  progress(percent: number, text: string): void {
    const { given, session, outcome, task } = this.lease;
    if (outcome) return;

    const message = truncate(text, MAX_PROGRESS);
    session.heartbeats.post({
      type: "progress",
      progress: { task_id: given.id, token: given.token, percent, message },
    });
    if (task) this.shared.listener.progress(task, percent, message);
  }

  unexpected(error: unknown): void {
    const { task } = this.lease;
    if (task) aside(() => this.shared.listener.unexpected(task, error));
  }

  stream(step: string, iteration: number): StepStream {
    const { id: task_id, token } = this.lease.given;
    this.#streams++;
    return this.shared.streams.open({ task_id, token, step, iteration, run: this.#streams });
  }

  runningStep(name: string, isRunning: boolean): void {
    const { session, ticket } = this.lease;
    if (!session.holds(this.lease)) return; // by now, a later lease may have its slot

    this.#steps ??= new Map();
    const [before] = this.#steps.values();
    this.#steps.delete(name);
    if (isRunning) this.#steps.set(name, { name, began: performance.now() });

    const [oldest] = this.#steps.values();
    if (oldest !== before) session.steps.set(ticket, oldest); // a heartbeat omits a slot that is being written
  }

  #sendOutput(encoded: Uint8Array, at: string): void {
    const { given, session } = this.lease;
    const { id: task_id, queue, token, attempt = 0 } = given;
    const data = Buffer.from(encoded).toString("base64");
    session.heartbeats.post({ type: "output", chunk: { task_id, queue, token, attempt, at, data } });

    // Otherwise the thread would remember the attempt forever.
    if (!session.leases.has(token)) session.heartbeats.post({ type: "drop", tokens: [token] });
  }

  #loseOutput(error: unknown): void {
    this.shared.client.link.logger.warn(`rowlock: output of ${this.lease} is lost: ${messageOf(error)}`);
  }
}
