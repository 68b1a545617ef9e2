// The program of the thread that keeps a session alive while handlers may block the main thread. It sends heartbeats (beats.ts) and
// output (output.ts), and acts if the main thread stays blocked (watchdog.ts). See programs.ts for how it is loaded.
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { BASELINE } from "../transport/level.js";
import { Link } from "../transport/link.js";
import { Beats, type ThreadSession } from "./beats.js";
import { LeaseBoard } from "./lease-board.js";
import type { StartData, ToThread } from "./messages.js";
import { Output } from "./output.js";
import { Watchdog } from "./watchdog.js";

/** A request may take this share of the session's TTL, so that several fit in it. */
const REQUEST_SHARE = 1 / 4;

const SILENT = { info: () => {}, warn: () => {} };

/** Passes the main thread's messages to the parts of this thread. */
class HeartbeatThread {
  readonly #session: ThreadSession;
  readonly #beats: Beats;
  readonly #watchdog: Watchdog;
  readonly #output: Output;

  constructor(
    data: StartData,
    private readonly port: MessagePort,
  ) {
    const limit = data.ttl * REQUEST_SHARE;
    // The worker has checked the feature level.
    const link = new Link(data.connection, { retryFor: limit, attemptTimeout: limit }, SILENT, BASELINE.level);
    this.#session = {
      data,
      link,
      board: new LeaseBoard(data.board),
      leases: new Map(),
      ending: new AbortController(),
      tell: (message) => port.postMessage(message),
    };
    this.#beats = new Beats(this.#session);
    this.#watchdog = new Watchdog(this.#session, this.#beats);
    this.#output = new Output(link);
  }

  start(): void {
    this.port.on("message", (message: ToThread) => this.#receive(message));
    this.#watchdog.start();
    this.#beats.schedule();
    this.#session.tell({ type: "ready" });
  }

  #receive(message: ToThread): void {
    switch (message.type) {
      case "hold":
        for (const lease of message.leases) this.#session.leases.set(lease.token, lease);
        this.#beats.schedule();
        break;
      case "drop":
        for (const token of message.tokens) this.#drop(token);
        break;
      case "progress":
        this.#beats.addProgress(message.progress);
        break;
      case "confirm":
        this.#beats.confirm(message.number);
        break;
      case "output":
        this.#output.write(message.chunk);
        break;
      case "token":
        this.#session.link.connection.token = message.token;
        break;
      case "close":
        void this.#closeSession(message.done);
        break;
      case "end":
        void this.#end();
        break;
    }
  }

  #drop(token: string): void {
    this.#session.leases.delete(token);
    this.#beats.dropProgress(token);
    this.#output.end(token);
  }

  async #closeSession(done: Int32Array): Promise<void> {
    const { link, data } = this.#session;
    await link.call({ method: "DELETE", path: `/sessions/${data.session}`, once: true }).catch(() => {}); // or it expires
    Atomics.store(done, 0, 1);
    Atomics.notify(done, 0);
  }

  async #end(): Promise<void> {
    this.#session.ending.abort();
    this.#beats.stop();
    this.#watchdog.stop();
    await this.#output.flush();

    this.port.close();
    this.#session.link.close();
    process.exit(); // ends only this thread
  }
}

new HeartbeatThread(workerData, parentPort as MessagePort).start();
