// Reaches a TLS server through a forward proxy, with the method CONNECT (RFC 9110, section 9.3.6).
import { connect, type Socket } from "node:net";
import { HTTPParser } from "http-parser-js";
import { type ForwardProxy, portOf } from "./proxy.js";
import { Status } from "./status.js";

/** Tells the parser that the bytes after a head belong to another protocol. */
const STOP_PARSING = 2;

/** A forward proxy's refusal to connect. */
export class NoTunnel extends Error {
  constructor(readonly status: number) {
    super(`the proxy returned HTTP ${status}`);
  }
}

/** Receives the events of a tunnel. */
export interface TunnelListener {
  /** The socket now leads to the server. */
  opened(socket: Socket): void;
  /** The tunnel was refused, or has ended. It can be called more than once. */
  closed(cause?: Error): void;
}

/** Asks a proxy for a tunnel to the server of a URL, and returns the socket to the proxy. */
export function openTunnel(proxy: ForwardProxy, url: URL, listener: TunnelListener): Socket {
  const socket = connect({ host: proxy.host, port: proxy.port });
  const parser = new HTTPParser(HTTPParser.RESPONSE);
  let status = 0; // until the head is complete
  parser[HTTPParser.kOnHeadersComplete] = (head) => {
    status = head.statusCode;
    return STOP_PARSING;
  };

  const receive = (chunk: Buffer): void => {
    const parsed = parser.execute(chunk);
    if (typeof parsed !== "number") {
      listener.closed(new Error("the proxy's response is malformed"));
    } else if (status >= Status.MULTIPLE_CHOICES) {
      listener.closed(new NoTunnel(status));
    } else if (status >= Status.OK) {
      socket.off("data", receive);
      listener.opened(socket);
    }
  };
  socket.on("data", receive);
  socket.on("error", (error) => listener.closed(error));
  socket.on("close", () => listener.closed());

  const target = `${url.hostname}:${portOf(url)}`;
  socket.write(`CONNECT ${target} HTTP/1.1\r\nHost: ${target}\r\n${proxy.authorization}\r\n`);
  return socket;
}
