// One HTTP/1.1 connection. It uses sockets and http-parser-js, which take a third of the CPU time of node:http; see ADR 18.
import { connect as connectTcp, isIP, type Socket } from "node:net";
import { Readable } from "node:stream";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { HTTPParser } from "http-parser-js";
import type { Certificates } from "./certificates.js";
import { type ForwardProxy, hostOf, portOf } from "./proxy.js";
import { Status } from "./status.js";
import { openTunnel } from "./tunnel.js";

/** A response, complete unless it has a stream. */
export interface Response {
  status: number;
  /** In milliseconds. */
  retryAfter: number | undefined;
  body: string;
  /** The body of an event stream, if the request asked for one. */
  stream?: AsyncIterable<string>;
}

/** A request that got no complete response. */
export class NoResponse extends Error {
  /** Whether the server may have received the request. */
  readonly sent: boolean;

  constructor(
    override readonly cause: Error & { code?: string },
    { sent }: { sent: boolean },
  ) {
    super(cause.message);
    this.sent = sent;
  }
}

/** Returns an error with a code, as those of sockets have. */
export function networkError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}

/** A request, with the callbacks for its result. */
export interface RoundTrip {
  /** The request as it is written. */
  text: string;
  /** Whether it asks for an event stream. */
  isStream: boolean;
  keepsProcessAlive: boolean;
  resolve(response: Response): void;
  reject(error: NoResponse): void;
}

/** Where a connection leads. */
export interface Route {
  url: URL;
  proxy: ForwardProxy | undefined;
  certificates: Certificates | undefined;
}

/** The owner of a connection. */
export interface Pool {
  /** The connection received data. */
  heard(): void;
  /** The connection can take another request. */
  release(wire: Wire): void;
  /** The connection is closed. */
  remove(wire: Wire): void;
}

/** The head of a response, as the parser reports it. */
interface Head {
  statusCode: number;
  /** Names and values in turn. */
  headers: string[];
  shouldKeepAlive: boolean;
}

/**
 * The state of a connection. Every state can also lead to `closed`.
 *
 *     connecting ─▶ waiting ─▶ receiving ─▶ streaming
 *                      ▲           │
 *                      └── idle ◀──┘
 */
type State =
  /** The request is written once the socket is connected. */
  | { name: "connecting"; trip?: RoundTrip }
  /** The request is written, and no byte of its response has arrived. */
  | { name: "waiting"; trip: RoundTrip }
  | { name: "receiving"; trip: RoundTrip; head?: Head; parts: Buffer[] }
  /** The head of an event stream has arrived, and its body goes to the reader. */
  | { name: "streaming"; stream: Readable }
  | { name: "idle" }
  | { name: "closed" };

/** The first byte of every response, as in "HTTP/1.1 200 OK". */
const FIRST_BYTE = "H".charCodeAt(0);

/** The form of Retry-After that is a number of seconds, and not a date. */
const SECONDS = /^\d{1,9}(\.\d+)?$/;

/**
 * A connection that carries one request at a time.
 *
 * Invariant: a round trip is in the state until one of its callbacks is called, so exactly one of them is.
 */
export class Wire {
  #state: State = { name: "connecting" };
  #socket: Socket;
  readonly #parser = new HTTPParser(HTTPParser.RESPONSE);

  constructor(
    readonly route: Route,
    private readonly pool: Pool,
  ) {
    this.#parser[HTTPParser.kOnHeadersComplete] = (head) => this.#onHead(head);
    this.#parser[HTTPParser.kOnBody] = (chunk, start, length) => this.#onBody(chunk.subarray(start, start + length));
    this.#parser[HTTPParser.kOnMessageComplete] = () => this.#onComplete();
    this.#socket = this.#connect();
  }

  get state(): State["name"] {
    return this.#state.name;
  }

  /** Sends a request. The connection must be new or idle. */
  send(trip: RoundTrip): void {
    if (trip.keepsProcessAlive) {
      this.#socket.ref();
    } else {
      this.#socket.unref();
    }

    if (this.#state.name === "connecting") {
      this.#state.trip = trip;
    } else {
      this.#write(trip);
    }
  }

  /** Closes the connection, and fails its request or stream. */
  close(cause: Error = new Error("the connection was closed")): void {
    const state = this.#state;
    if (state.name === "closed") return;
    this.#state = { name: "closed" };
    this.#socket.destroy();
    this.pool.remove(this);
    if (state.name === "idle") return;

    const error = new NoResponse(cause, { sent: state.name !== "connecting" });
    if (state.name === "streaming") {
      state.stream.destroy(error);
    } else {
      state.trip?.reject(error);
    }
  }

  /** Opens the first socket. A proxy forwards plain requests itself, and opens a tunnel for TLS. */
  #connect(): Socket {
    const { url, proxy } = this.route;
    if (url.protocol === "http:") {
      const { host, port } = proxy ?? { host: hostOf(url), port: portOf(url) };
      return this.#listenTo(connectTcp({ host, port }), "connect");
    }
    if (!proxy) return this.#listenTo(connectTls(tlsOptions(this.route)), "secureConnect");

    return openTunnel(proxy, url, {
      opened: (socket) => this.#secure(socket),
      closed: (cause) => this.close(cause),
    });
  }

  /** Starts TLS inside a tunnel. */
  #secure(tunnel: Socket): void {
    try {
      const socket = connectTls({ ...tlsOptions(this.route), socket: tunnel });
      this.#socket = this.#listenTo(socket, "secureConnect");
    } catch (error) {
      this.close(error as Error);
    }
  }

  #listenTo(socket: Socket, connected: "connect" | "secureConnect"): Socket {
    socket.once(connected, () => this.#onConnected());
    socket.on("data", (chunk: Buffer) => this.#onData(chunk));
    socket.on("error", (error) => this.close(error));
    socket.on("end", () => {
      this.#parser.finish(); // completes a body that ends with the connection
      this.#end();
    });
    socket.on("close", () => this.#end());
    return socket;
  }

  #write(trip: RoundTrip): void {
    this.#state = { name: "waiting", trip };
    this.#socket.write(trip.text);
  }

  #onConnected(): void {
    const state = this.#state;
    if (state.name !== "connecting" || !state.trip) return;
    this.#socket.setNoDelay(true);
    this.#write(state.trip);
  }

  #onData(chunk: Buffer): void {
    this.pool.heard();
    const state = this.#state;
    if (state.name === "idle") {
      this.close(); // some proxies send a 408 before they close an idle connection
      return;
    }
    if (state.name === "waiting") {
      if (chunk[0] !== FIRST_BYTE) {
        this.close(networkError("NOT_HTTP", "the response is not HTTP"));
        return;
      }
      this.#state = { name: "receiving", trip: state.trip, parts: [] };
    }

    const parsed = this.#parser.execute(chunk);
    if (typeof parsed !== "number") this.close(new Error("the response is malformed", { cause: parsed }));
  }

  #onHead(head: Head): void {
    const state = this.#state;
    if (state.name !== "receiving") {
      this.close(); // it is a second response to the same request
      return;
    }

    const { trip } = state;
    if (trip.isStream && isEventStream(head)) {
      const stream = this.#openStream();
      this.#state = { name: "streaming", stream };
      trip.resolve({ status: head.statusCode, retryAfter: undefined, body: "", stream });
    } else {
      state.head = head;
    }
  }

  #onBody(part: Buffer): void {
    const state = this.#state;
    if (state.name === "receiving") {
      state.parts.push(part);
    } else if (state.name === "streaming") {
      const wantsMore = state.stream.push(part);
      if (!wantsMore) this.#socket.pause();
    }
  }

  #onComplete(): void {
    const state = this.#state;
    if (state.name === "streaming") this.#end();
    if (state.name !== "receiving") return;

    const { trip, head, parts } = state;
    if (!head || head.statusCode < Status.OK) return; // an interim response precedes the real one
    this.#state = { name: "idle" };

    // A proxy may respond before it has read the whole request.
    const isReusable = head.shouldKeepAlive && this.#socket.writableLength === 0;
    if (isReusable) {
      this.#socket.unref();
      this.pool.release(this);
    } else {
      this.close();
    }
    trip.resolve({ status: head.statusCode, retryAfter: retryAfterOf(head), body: textOf(parts) });
  }

  /** Returns the reader's side of an event stream. The socket is paused while the reader is behind. */
  #openStream(): Readable {
    const stream = new Readable({
      encoding: "utf8",
      read: () => void this.#socket.resume(),
      destroy: (error, done) => {
        this.close();
        done(error);
      },
    });
    return stream.on("error", () => {}); // the reader's iterator reports it
  }

  /** Closes the connection, but lets the reader of a stream have the data that arrived. */
  #end(): void {
    if (this.#state.name === "streaming") {
      this.#state.stream.push(null);
      this.#state = { name: "idle" };
    }
    this.close();
  }
}

function tlsOptions({ url, certificates }: Route): ConnectionOptions {
  const host = hostOf(url);
  const options: ConnectionOptions = { host, port: portOf(url), ...certificates };
  if (!isIP(host)) options.servername = host; // SNI does not allow addresses
  return options;
}

function isEventStream(head: Head): boolean {
  return head.statusCode === Status.OK && header(head, "content-type").includes("event-stream");
}

/** Returns the delay that an error response asks for, in milliseconds. */
function retryAfterOf(head: Head): number | undefined {
  if (head.statusCode === Status.OK) return undefined;
  const value = header(head, "retry-after");
  return SECONDS.test(value) ? Number(value) * 1000 : undefined;
}

/** Returns the value of a header, or "" if it is missing. The name must be in lowercase. */
function header({ headers }: Head, name: string): string {
  for (let i = 0; i < headers.length; i += 2) {
    if (headers[i]?.toLowerCase() === name) return headers[i + 1] ?? "";
  }
  return "";
}

/** Decodes a body. Most arrive in one part, which needs no copy. */
function textOf(parts: Buffer[]): string {
  const body = parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
  return body.toString();
}
