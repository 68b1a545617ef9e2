import { Worker as Thread } from "node:worker_threads";
import { clearInterval, clearTimeout, performance, setInterval, setTimeout, wallClock } from "../clock.js";
import type { FromThread, Revocation, StartData, ThreadData, ToThread } from "./messages.js";
import { heartbeatProgram } from "./programs.js";

/** Receives the news from heartbeats. See `FromThread`. */
export interface HeartbeatListener {
  revoked(leases: Revocation[]): void;
  stopping(tokens: string[]): void;
  cancelling(tokens: string[]): void;
  draining(): void;
  ended(): void;
  expired(): void;
  /** The thread crashed, which is a bug in this package. */
  broken(error: Error): void;
}

/** What a session needs of its heartbeats. */
export type SessionHeartbeats = Pick<Heartbeats, "post" | "confirm" | "closeSession" | "stop">;

/** How long the thread may take to send its remaining output, or to close the session. */
const STOP_TIMEOUT = 2_000;
/** How often a token function is called for the thread. */
const TOKEN_REFRESH = 30_000;
/** The flags of NODE_OPTIONS that load a module. The thread keeps the others, which may configure DNS and TLS. */
const PRELOAD = /^"?(-r|--require|--import|--(experimental-)?loader)"?$/;

function withoutPreloads(options = ""): string {
  const words = options.match(/("(\\.|[^"\\])*"|\S)+/g) ?? [];
  return words
    .filter((word, i) => !PRELOAD.test(word.replace(/=.*/, "")) && !PRELOAD.test(words[i - 1] ?? ""))
    .join(" ");
}

/** Keeps a session alive from a separate thread, so that handlers which block the event loop keep their leases. */
export class Heartbeats {
  readonly #thread: Thread;
  readonly #confirmations = new Map<number, (gone: string[] | undefined) => void>();
  readonly #ready: Promise<void>;
  readonly #exit: Promise<void>;
  #count = 0;
  #exited = false;
  #refresh: NodeJS.Timeout | undefined;

  private constructor(data: StartData, listener: HeartbeatListener) {
    // Flags such as --import are meant for the application, not for this thread.
    const thread = new Thread(heartbeatProgram, {
      eval: true,
      execArgv: [],
      env: { ...process.env, NODE_OPTIONS: withoutPreloads(process.env.NODE_OPTIONS) },
      workerData: data,
      name: "rowlock-heartbeats",
    });
    this.#thread = thread;
    thread.unref();
    this.#ready = new Promise((resolve) => thread.once("message", () => resolve()).once("exit", () => resolve()));
    this.#exit = new Promise((resolve) => thread.once("exit", () => resolve()));
    thread.on("message", (m: FromThread) => {
      if ("revoked" in m) listener.revoked(m.revoked);
      else if ("stopping" in m) listener.stopping(m.stopping);
      else if ("cancelling" in m) listener.cancelling(m.cancelling);
      else if ("draining" in m) listener.draining();
      else if ("ended" in m) listener.ended();
      else if ("expired" in m) listener.expired();
      else if ("confirmed" in m) {
        this.#confirmations.get(m.confirmed)?.(m.gone);
        this.#confirmations.delete(m.confirmed);
      }
    });
    thread.on("error", (e) => listener.broken(e as Error));
    thread.on("exit", () => {
      this.#exited = true;
      for (const resolve of this.#confirmations.values()) resolve(undefined);
      this.#confirmations.clear();
    });
  }

  static async start(data: ThreadData, listener: HeartbeatListener): Promise<Heartbeats> {
    const { token } = data.connection;
    const connection = { ...data.connection, token: typeof token === "function" ? await token() : token };
    const timeOrigin = wallClock() - performance.now();
    const heartbeats = new Heartbeats({ ...data, connection, timeOrigin }, listener);
    await heartbeats.#ready;
    if (typeof token !== "function") return heartbeats;
    heartbeats.#refresh = setInterval(async () => {
      try {
        heartbeats.post({ token: await token() });
      } catch {} // the old token may still work, and the worker's own requests report the error
    }, TOKEN_REFRESH).unref();
    return heartbeats;
  }

  post(message: ToThread): void {
    if (!this.#exited) this.#thread.postMessage(message);
  }

  /** Sends a heartbeat now and returns the tokens of the leases that are gone, or undefined if it failed. */
  confirm(): Promise<string[] | undefined> {
    if (this.#exited) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      this.#confirmations.set(++this.#count, resolve);
      this.post({ confirm: this.#count });
    });
  }

  /** Closes the session from the thread and blocks until then, because an exiting process no longer runs its event loop. */
  closeSession(): void {
    if (this.#exited) return;
    const done = new Int32Array(new SharedArrayBuffer(4));
    this.post({ close: done });
    Atomics.wait(done, 0, 0, STOP_TIMEOUT);
  }

  /** Ends the thread once it has sent its remaining output. */
  async stop(): Promise<void> {
    clearInterval(this.#refresh);
    this.post({ end: true });
    // Bun and Deno do not always emit "exit", so the timer both keeps the process alive and bounds the wait.
    let timer: NodeJS.Timeout | undefined;
    await Promise.race([this.#exit, new Promise((resolve) => (timer = setTimeout(resolve, STOP_TIMEOUT)))]);
    clearTimeout(timer);
    if (!this.#exited) void this.#thread.terminate();
  }
}
