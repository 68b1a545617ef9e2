import { clearInterval, performance, setInterval } from "../clock.js";
import { onAbort } from "../signals.js";
import { CertificateFiles } from "./certificates.js";
import type { TlsConfig } from "./connection.js";
import { NoResponse, networkError, type Pool, type Response, Wire } from "./http.js";
import type { ForwardProxy } from "./proxy.js";
import { type Limits, ProbeLimits, RequestTimer, type Tick } from "./silence.js";

/** One request to one server. */
export interface Request extends Limits {
  method: string;
  /** With its query, and without the path prefix. */
  path: string;
  token?: string | undefined;
  body?: string;
  signal?: AbortSignal | undefined;
  /** It asks for an event stream. */
  isStream?: boolean;
}

/** How often requests in progress are checked, in milliseconds. One timer for all of them is cheaper than one each. */
const TICK = 100;
/** How long an idle connection is reused, in milliseconds. Servers close it after two minutes. */
const MAX_IDLE = 60_000;

const SILENT = "it does not respond to health checks";

/**
 * One address of the cluster. It pools connections, and abandons requests when the server falls silent; see silence.ts.
 *
 * Invariants:
 * - An open connection is either in `#idle` or in `#busy`.
 * - `#ticker` is set while `#busy` is not empty.
 */
export class Member implements Pool {
  /** When data last arrived. */
  heardAt = Number.NEGATIVE_INFINITY;
  /** When a probe last got no response. */
  silentAt = Number.NEGATIVE_INFINITY;

  readonly #url: URL;
  readonly #certificates: CertificateFiles | undefined;
  /** What precedes the path in a request line. */
  readonly #prefix: string;
  /** The headers of every request, each with its line break. */
  readonly #headers: string;

  /** The most recently used is last. */
  #idle: { wire: Wire; since: number }[] = [];
  readonly #busy = new Map<Wire, { timer: RequestTimer; forgetSignal(): void }>();

  #ticker: NodeJS.Timeout | undefined;
  #tickedAt = 0;
  #isProbing = false;
  readonly #probeLimits = new ProbeLimits();

  constructor(
    readonly address: string,
    private readonly proxy: ForwardProxy | undefined,
    tls: TlsConfig | undefined,
  ) {
    this.#url = new URL(address);
    this.#certificates = tls && new CertificateFiles(tls);
    this.#prefix = this.#url.pathname.replace(/\/$/, "");
    this.#headers = `Host: ${this.#url.host}\r\nContent-Type: application/json\r\n`;

    // Without a tunnel, the proxy reads each request.
    if (proxy && this.#url.protocol === "http:") {
      this.#prefix = address;
      this.#headers += proxy.authorization;
    }
  }

  toString(): string {
    return this.proxy ? `${this.address} (through the proxy ${this.proxy.host}:${this.proxy.port})` : this.address;
  }

  /** Makes one attempt. It fails with a `NoResponse`. */
  send(request: Request): Promise<Response> {
    return new Promise((resolve, reject) => {
      const now = performance.now();
      const wire = this.#take(now);
      this.#watch(wire, request, now);
      wire.send({
        text: this.#format(request),
        isStream: request.isStream === true,
        keepsProcessAlive: !request.isProbe,
        resolve,
        reject,
      });
    });
  }

  /** Closes all connections, and fails their requests. */
  close(cause?: Error): void {
    for (const { wire } of this.#idle.splice(0)) wire.close();
    for (const wire of [...this.#busy.keys()]) wire.close(cause);
  }

  heard(): void {
    this.heardAt = performance.now();
  }

  release(wire: Wire): void {
    this.#unwatch(wire);
    this.#idle.push({ wire, since: this.heardAt });
  }

  remove(wire: Wire): void {
    if (this.#busy.has(wire)) {
      this.#unwatch(wire);
    } else {
      this.#idle = this.#idle.filter((idle) => idle.wire !== wire);
    }
  }

  /** Returns an idle connection that has the current certificates, or else a new one. */
  #take(now: number): Wire {
    try {
      const certificates = this.#certificates?.current(now);
      for (let idle = this.#idle.pop(); idle; idle = this.#idle.pop()) {
        const { wire, since } = idle;
        if (now - since < MAX_IDLE && wire.route.certificates === certificates) return wire;
        wire.close();
      }
      return new Wire({ url: this.#url, proxy: this.proxy, certificates }, this);
    } catch (error) {
      const cause = Object.assign(error as Error, { code: "TLS_FILES" });
      throw new NoResponse(cause, { sent: false });
    }
  }

  /** Returns a request as it is written. */
  #format({ method, path, token, body = "", isStream }: Request): string {
    let head = `${method} ${this.#prefix}${path} HTTP/1.1\r\n${this.#headers}`;
    if (token) head += `Authorization: Bearer ${token}\r\n`;
    if (isStream) head += "Accept: text/event-stream\r\n";
    head += `Content-Length: ${Buffer.byteLength(body)}\r\n`;
    return `${head}\r\n${body}`;
  }

  /** Closes a request's connection when its signal is aborted or its time is up. */
  #watch(wire: Wire, request: Request, now: number): void {
    // Nothing is known about the speed of a server that has never responded, so it gets the longer limits.
    const hasResponded = this.heardAt > Number.NEGATIVE_INFINITY;
    const limits = hasResponded ? request : { ...request, isUrgent: false };
    this.#busy.set(wire, {
      timer: new RequestTimer(limits, now),
      forgetSignal: onAbort(request.signal, () => wire.close(new Error("the call was aborted"))),
    });

    if (this.#ticker) return;
    this.#tickedAt = now;
    this.#ticker = setInterval(() => this.#tick(), TICK).unref();
  }

  #unwatch(wire: Wire): void {
    this.#busy.get(wire)?.forgetSignal();
    this.#busy.delete(wire);
  }

  /** Checks the requests in progress. */
  #tick(): void {
    if (this.#busy.size === 0) {
      clearInterval(this.#ticker);
      this.#ticker = undefined;
      return;
    }

    const now = performance.now();
    const tick: Tick = {
      now,
      // While the event loop was blocked, no response could be read. That time does not count against the server.
      passed: Math.min(now - this.#tickedAt, 2 * TICK),
      wasHeard: this.heardAt > this.#tickedAt,
      silence: now - this.heardAt,
      urgentTimeout: this.#probeLimits.urgentTimeout(now),
    };
    this.#tickedAt = now;

    let needsProbe = false;
    for (const [wire, { timer }] of this.#busy) {
      const verdict = timer.check(tick, wire.state);
      if (verdict === "probe") needsProbe = true;
      if (verdict === "time_out") wire.close(networkError("ETIMEDOUT", "timed out"));
      if (verdict === "abandon") wire.close(new Error(SILENT));
    }
    if (needsProbe && !this.#isProbing) void this.#probe(now);
  }

  /** Probes until the server sends any data or no request is left, and abandons all requests if the probes fail. */
  async #probe(start: number): Promise<void> {
    this.#isProbing = true;
    // An idle connection may have been closed a moment ago, so one failure on it proves nothing.
    let attemptsLeft = this.#idle.length > 0 ? 2 : 1;
    while (this.heardAt < start && this.#busy.size > 0) {
      try {
        // Any response counts, because a proxy may not route this path.
        await this.send({ method: "GET", path: "/healthz", timeout: this.#probeLimits.timeout, isProbe: true });
        this.#probeLimits.answered(start, performance.now());
      } catch (error) {
        if (this.heardAt >= start) break;
        attemptsLeft--;
        const hasTimedOut = (error as NoResponse).cause.code === "ETIMEDOUT";
        if (hasTimedOut) this.#probeLimits.timedOut();
        if (hasTimedOut || attemptsLeft === 0) this.#abandonAll();
      }
    }
    this.#isProbing = false;
  }

  #abandonAll(): void {
    this.silentAt = performance.now();
    this.close(new Error(SILENT));
  }
}
