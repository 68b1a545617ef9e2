import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { Client, type ClientConfig } from "@rowlock/sdk";
import type { Server } from "./server.ts";

export type Rule = (path: string, body: Buffer) => { status: number; body?: object } | "lose the response" | undefined;

/** Returns a client whose requests pass through a proxy. */
export async function throughProxy(
  t: Pick<TestContext, "after">,
  server: Server,
  rule: Rule,
  config: ClientConfig = {},
): Promise<Client> {
  const proxy = createServer(async (req, res) => {
    const body = await buffer(req).catch(() => Buffer.alloc(0));
    const verdict = rule(req.url ?? "", body);
    if (typeof verdict === "object") return void res.writeHead(verdict.status).end(JSON.stringify(verdict.body));
    const upstream = request(server.url + req.url, { method: req.method, headers: req.headers }, (r) =>
      verdict ? res.destroy() : r.pipe(res.writeHead(r.statusCode ?? 502, r.headers)),
    );
    res.on("close", () => res.writableEnded || upstream.destroy());
    upstream.on("error", () => res.destroy()).end(body);
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  t.after(() => proxy.close().closeAllConnections());
  return new Client({ addrs: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`, logger: null, ...config });
}
