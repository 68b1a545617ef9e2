import { statSync } from "node:fs";
import { clearInterval, performance, setInterval } from "./clock.js";
import { pem, type TlsConfig } from "./connection.js";
import { type Certificates, NoResponse, type Pool, type Response, Wire } from "./http.js";
import type { ForwardProxy } from "./proxy.js";
import { onAbort } from "./signals.js";

/** One request to one server. */
export interface Request {
  method: string;
  /** With its query, and without the path prefix. */
  path: string;
  token: string | undefined;
  body: string;
  /** For the whole response, or for the head of a stream, in milliseconds. */
  timeout: number;
  signal: AbortSignal | undefined;
  stream?: boolean;
  /** A write that can be retried at another address. */
  urgent?: boolean;
  /** The server may hold the request, so silence is normal. */
  longPoll?: boolean;
}

interface Busy {
  startedAt: number;
  /** Milliseconds of the request's timeout that have passed. */
  age: number;
  timeout: number;
  isProbe: boolean;
  urgent: boolean;
  /** The silence after which this request starts a probe. */
  suspectAfter: number;
  /** For an urgent request, its age when a probe became due, if the server has been silent since. */
  suspectedAt: number | undefined;
  forget: () => void;
}

/** How often requests in progress are checked. One timer for all of them is cheaper than one each. */
const TICK = 100;
const CONNECT_TIMEOUT = 3_000;
/** Servers close idle connections after two minutes. */
const IDLE = 60_000;
/** The silence after which a server is probed. */
const SUSPECT_AFTER = 1_000;
const PROBE_TIMEOUT = 2_000;
const LONGEST_PROBE_TIMEOUT = 8_000;
/** An urgent request has shorter limits, so that it arrives at another address when a new leader has been elected. */
const URGENT_SUSPECT_AFTER = 200;
const URGENT_PROBE_TIMEOUT = 450;
/** It waits that many times as long as the slowest recent probe took. */
const SLOW_FACTOR = 4;
const SLOW_HALF_LIFE = 10_000;
/** A server that took longer to answer a probe was frozen, not slow, so that time does not lengthen later waits. */
const FROZEN_AFTER = 3_000;
/** How often TLS files are checked for a renewal. */
const FRESH = 10_000;

/**
 * Member is one address of the cluster. It pools connections, and abandons requests when the server falls silent: a frozen process
 * or a vanished machine keeps its connections open, so a long poll cannot tell it from an empty queue.
 */
export class Member implements Pool {
  /** When data last arrived. */
  heardAt = Number.NEGATIVE_INFINITY;
  /** When a probe last got no response. */
  silentAt = Number.NEGATIVE_INFINITY;

  readonly #url: URL;
  readonly #base: string;
  readonly #headers: string;
  #idle: { wire: Wire; since: number }[] = [];
  readonly #busy = new Map<Wire, Busy>();
  #timer: NodeJS.Timeout | undefined;
  #tickedAt = 0;
  #probing = false;
  #probeTimeout = PROBE_TIMEOUT;
  #slowest = { took: 0, at: 0 };
  #certificates: Certificates | undefined;
  #checkedAt = Number.NEGATIVE_INFINITY;
  #version = "";

  constructor(
    readonly address: string,
    private readonly proxy: ForwardProxy | undefined,
    private readonly tls: TlsConfig | undefined,
  ) {
    this.#url = new URL(address);
    const forwarded = proxy && this.#url.protocol === "http:";
    this.#base = forwarded ? address : this.#url.pathname.replace(/\/$/, "");
    this.#headers = `Host: ${this.#url.host}\r\nContent-Type: application/json\r\n${forwarded ? proxy.authorization : ""}`;
  }

  toString(): string {
    return this.proxy ? `${this.address} (through the proxy ${this.proxy.host}:${this.proxy.port})` : this.address;
  }

  /** Makes one attempt. It fails with a NoResponse. */
  send(request: Request, isProbe = false): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { body, signal, stream = false, timeout, token } = request;
      const now = performance.now();
      let wire: Wire;
      try {
        wire = this.#take(now);
      } catch (e) {
        return reject(new NoResponse(Object.assign(e as Error, { code: "TLS_FILES" }), false));
      }
      const headers = `${token ? `Authorization: Bearer ${token}\r\n` : ""}${stream ? "Accept: text/event-stream\r\n" : ""}`;
      const head = `${request.method} ${this.#base}${request.path} HTTP/1.1\r\n${this.#headers}${headers}`;
      const forget = onAbort(signal, () => wire.close(new Error("the call was aborted")));
      const urgent = !!request.urgent && this.heardAt > Number.NEGATIVE_INFINITY;
      const suspectAfter = urgent && !request.longPoll ? URGENT_SUSPECT_AFTER : SUSPECT_AFTER;
      const busy = { startedAt: now, age: 0, timeout, isProbe, urgent, suspectAfter, suspectedAt: undefined, forget };
      this.#busy.set(wire, busy);
      wire.send(
        { text: `${head}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`, stream, resolve, reject },
        !isProbe,
      );
      if (!this.#timer) {
        this.#tickedAt = now;
        this.#timer = setInterval(() => this.#tick(), TICK).unref();
      }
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
    this.#finish(wire);
    this.#idle.push({ wire, since: this.heardAt });
  }

  remove(wire: Wire): void {
    if (!this.#finish(wire)) this.#idle = this.#idle.filter((idle) => idle.wire !== wire);
  }

  #finish(wire: Wire): boolean {
    this.#busy.get(wire)?.forget();
    return this.#busy.delete(wire);
  }

  #take(now: number): Wire {
    if (this.tls && now - this.#checkedAt >= FRESH) this.#reload(this.tls, now);
    for (let idle = this.#idle.pop(); idle; idle = this.#idle.pop()) {
      if (now - idle.since < IDLE && idle.wire.certificates === this.#certificates) return idle.wire;
      idle.wire.close();
    }
    return new Wire(this.#url, this.proxy, this.#certificates, this);
  }

  #reload({ ca, cert, key }: TlsConfig, now: number): void {
    const version = [ca, cert, key]
      .map((file) => (file && !file.includes("-----BEGIN") ? statSync(file).mtimeMs : ""))
      .join();
    if (version !== this.#version) {
      this.#certificates = { ...(ca && { ca: pem(ca) }), ...(cert && key && { cert: pem(cert), key: pem(key) }) };
      this.#version = version;
    }
    this.#checkedAt = now;
  }

  #tick(): void {
    if (this.#busy.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      return;
    }
    const now = performance.now();
    // While the event loop was blocked, no response could be read. That time does not count against the server.
    const passed = Math.min(now - this.#tickedAt, 2 * TICK);
    const heard = this.heardAt > this.#tickedAt;
    const silence = now - this.heardAt;
    this.#tickedAt = now;
    let suspect = false;
    for (const [wire, busy] of this.#busy) {
      busy.age = Math.min(busy.age + passed, now - busy.startedAt);
      if (heard) busy.suspectedAt = undefined;
      if (busy.age >= (wire.connected ? busy.timeout : Math.min(busy.timeout, CONNECT_TIMEOUT)) && !wire.streaming) {
        wire.close(Object.assign(new Error("timed out"), { code: "ETIMEDOUT" }));
      } else if (busy.suspectedAt !== undefined && busy.age >= busy.suspectedAt + this.#urgentTimeout(now)) {
        wire.close(new Error("it does not respond to health checks"));
      } else if (!busy.isProbe && Math.min(busy.age, silence) >= busy.suspectAfter) {
        if (busy.urgent) busy.suspectedAt ??= busy.age;
        suspect = true;
      }
    }
    if (suspect && !this.#probing) void this.#probe(now);
  }

  /** Returns how long an urgent request waits for the response to a probe. */
  #urgentTimeout(now: number): number {
    return Math.min(Math.max(URGENT_PROBE_TIMEOUT, SLOW_FACTOR * this.#slowestProbe(now)), LONGEST_PROBE_TIMEOUT);
  }

  #slowestProbe(now: number): number {
    return this.#slowest.took * 0.5 ** ((now - this.#slowest.at) / SLOW_HALF_LIFE);
  }

  /** Requests /healthz. Any response counts, because a proxy may not route that path. */
  async #probe(start: number): Promise<void> {
    this.#probing = true;
    const request = { method: "GET", path: "/healthz", token: undefined, body: "", signal: undefined };
    // An idle connection may have been closed a moment ago, so one failure on it proves nothing.
    for (let attempts = this.#idle.length > 0 ? 2 : 1; this.heardAt < start && this.#busy.size > 0;) {
      const failure = await this.send({ ...request, timeout: this.#probeTimeout }, true).then(
        () => undefined,
        (e: NoResponse) => e,
      );
      const timedOut = failure?.cause.code === "ETIMEDOUT";
      if (!failure) {
        const at = performance.now();
        if (at - start <= FROZEN_AFTER) this.#slowest = { took: Math.max(at - start, this.#slowestProbe(at)), at };
        this.#probeTimeout = Math.max(PROBE_TIMEOUT, this.#probeTimeout * 0.9);
      } else if (this.heardAt < start && (timedOut || --attempts === 0)) {
        // The server may only be slow: wait longer next time.
        if (timedOut) this.#probeTimeout = Math.min(this.#probeTimeout * 2, LONGEST_PROBE_TIMEOUT);
        this.silentAt = performance.now();
        this.close(new Error("it does not respond to health checks"));
      }
    }
    this.#probing = false;
  }
}
