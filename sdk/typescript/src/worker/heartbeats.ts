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
/** A word of NODE_OPTIONS, in which double quotes protect spaces. */
const WORD = /("(\\.|[^"\\])*"|\S)+/g;

/** The main thread's side of the heartbeat thread. Handlers that block the event loop keep their leases, because that thread continues. */
export class Heartbeats {
  readonly #thread: Thread;
  /** Resolves when the thread has started or exited. */
  readonly #ready = Promise.withResolvers<void>();
  readonly #exit = Promise.withResolvers<void>();
  #hasExited = false;
  /** The calls of `confirm` that wait for a response, by number. */
  readonly #confirmations = new Map<number, (gone: string[] | undefined) => void>();
  #lastNumber = 0;
  #tokenTimer: NodeJS.Timeout | undefined;

  private constructor(
    data: StartData,
    private readonly listener: HeartbeatListener,
  ) {
    // Flags such as --import are meant for the application, not for this thread.
    this.#thread = new Thread(heartbeatProgram, {
      eval: true,
      execArgv: [],
      env: { ...process.env, NODE_OPTIONS: withoutPreloads(process.env.NODE_OPTIONS) },
      workerData: data,
      name: "rowlock-heartbeats",
    });
    this.#thread.unref();
    this.#thread.on("message", (message: FromThread) => this.#receive(message));
    this.#thread.on("error", (error) => listener.broken(error as Error));
    this.#thread.on("exit", () => this.#exited());
  }

  /** Starts a thread. A token function cannot be sent to it, so it gets the function's results. */
  static async start(data: ThreadData, listener: HeartbeatListener): Promise<Heartbeats> {
    const { token } = data.connection;
    const connection = { ...data.connection, token: typeof token === "function" ? await token() : token };
    const timeOrigin = wallClock() - performance.now();
    const heartbeats = new Heartbeats({ ...data, connection, timeOrigin }, listener);
    await heartbeats.#ready.promise;

    if (typeof token === "function") {
      heartbeats.#tokenTimer = setInterval(() => void heartbeats.#refreshToken(token), TOKEN_REFRESH).unref();
    }
    return heartbeats;
  }

  post(message: ToThread): void {
    if (!this.#hasExited) this.#thread.postMessage(message);
  }

  /** Sends a heartbeat now and returns the tokens of the leases that are gone, or undefined if it failed. */
  confirm(): Promise<string[] | undefined> {
    if (this.#hasExited) return Promise.resolve(undefined);

    this.#lastNumber++;
    const number = this.#lastNumber;
    this.post({ type: "confirm", number });
    return new Promise((resolve) => this.#confirmations.set(number, resolve));
  }

  /** Closes the session from the thread and blocks until then, because an exiting process no longer runs its event loop. */
  closeSession(): void {
    if (this.#hasExited) return;

    const done = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    this.post({ type: "close", done });
    Atomics.wait(done, 0, 0, STOP_TIMEOUT);
  }

  /** Ends the thread once it has sent its remaining output. */
  async stop(): Promise<void> {
    clearInterval(this.#tokenTimer);
    this.post({ type: "end" });

    // Bun and Deno do not always emit "exit", so the timer both keeps the process alive and bounds the wait.
    const timer = setTimeout(this.#exit.resolve, STOP_TIMEOUT);
    await this.#exit.promise;
    clearTimeout(timer);
    if (!this.#hasExited) void this.#thread.terminate();
  }

  #receive(message: FromThread): void {
    switch (message.type) {
      case "ready":
        this.#ready.resolve();
        break;
      case "confirmed":
        this.#confirmations.get(message.number)?.(message.gone);
        this.#confirmations.delete(message.number);
        break;
      case "revoked":
        this.listener.revoked(message.revocations);
        break;
      case "stopping":
      case "cancelling":
        this.listener[message.type](message.tokens);
        break;
      case "draining":
      case "ended":
      case "expired":
        this.listener[message.type]();
        break;
    }
  }

  #exited(): void {
    this.#hasExited = true;
    this.#ready.resolve();
    this.#exit.resolve();
    for (const resolve of this.#confirmations.values()) resolve(undefined);
    this.#confirmations.clear();
  }

  async #refreshToken(token: () => string | Promise<string>): Promise<void> {
    try {
      this.post({ type: "token", token: await token() });
    } catch {} // the old token may still work, and the worker's own requests report the error
  }
}

/** Removes the flags that load a module, and their values, from NODE_OPTIONS. */
function withoutPreloads(options = ""): string {
  const words = options.match(WORD) ?? [];
  const kept = words.filter((word, i) => {
    const isFlag = PRELOAD.test(word.replace(/=.*/, ""));
    const isValue = PRELOAD.test(words[i - 1] ?? "");
    return !isFlag && !isValue;
  });
  return kept.join(" ");
}
