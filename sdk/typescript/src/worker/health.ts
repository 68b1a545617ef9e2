// A worker's HTTP endpoints for liveness and readiness probes.
import { once } from "node:events";
import { createServer } from "node:http";
import { messageOf, RowlockError } from "../errors.js";
import { Status } from "../transport/status.js";

/** Without a host, it stands for all interfaces. */
export interface ListenAddress {
  host: string | undefined;
  port: number;
}

/** Returns why a probe fails, or undefined if it passes. */
type Check = () => string | undefined;

/** Parses `host:port`, `[host]:port` or `:port`. */
export function healthAddress(addr: string): ListenAddress {
  const [, bracketed, plain, digits] = /^(?:\[(.+)\]|([\w.-]*)):(\d+)$/.exec(addr) ?? [];
  const port = Number(digits);
  if (port >= 1 && port <= 65_535) return { host: bracketed || plain || undefined, port };
  throw new RowlockError(
    "invalid",
    `healthAddr is ${JSON.stringify(addr)}, want an address such as ":7303" or "127.0.0.1:7303"`,
  );
}

/** Serves the probes, and returns a function that frees the port. */
export async function serveHealth(
  address: ListenAddress,
  { live, ready }: Record<"live" | "ready", Check>,
): Promise<() => void> {
  const checks = new Map([
    ["/healthz", live],
    ["/readyz", ready],
  ]);
  const server = createServer(({ url = "" }, response) => {
    const check = checks.get(url.replace(/\?.*/, ""));
    const { status, text } = answer(check);
    response.writeHead(status, { "Content-Type": "text/plain" }).end(`${text}\n`);
  });
  await once(server.listen(address), "listening").catch((cause) => {
    throw new RowlockError("invalid", `cannot listen on healthAddr: ${messageOf(cause)}`, { cause });
  });
  server.on("error", () => {}); // a failure to accept a connection fails only that probe
  return () => {
    server.close();
    server.closeAllConnections();
  };
}

function answer(check: Check | undefined): { status: number; text: string } {
  if (!check) return { status: Status.NOT_FOUND, text: "not found" };

  const problem = check();
  return problem ? { status: Status.SERVICE_UNAVAILABLE, text: problem } : { status: Status.OK, text: "ok" };
}
