// Servers that fail in ways which a real one can't be asked for.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { afterEach, describe, it, type TestContext } from "node:test";
import { Client, type ErrorCode, RowlockError, task } from "@rowlock/sdk";
import * as fc from "fast-check";
import { freePort } from "./server.ts";

interface Seen {
  path: string;
  body: Record<string, unknown>;
}

describe("a call", { timeout: 60_000 }, () => {
  const servers: Server[] = [];
  afterEach(() => {
    for (const s of servers.splice(0)) s.closeAllConnections();
  });

  /** serve starts a server that answers as it is told, one function a request; the last stands for all later ones. */
  async function serve(
    ...answers: ((res: ServerResponse, req: IncomingMessage) => void)[]
  ): Promise<{ url: string; seen: Seen[] }> {
    const seen: Seen[] = [];
    const server = createServer(async (req, res) => {
      if (req.url?.endsWith("/v1/status")) return void res.end('{"feature_level":14}');
      let text = "";
      for await (const piece of req) text += piece;
      seen.push({ path: req.url ?? "", body: JSON.parse(text || "{}") });
      answers[Math.min(seen.length, answers.length) - 1]?.(res, req);
    });
    const port = await freePort();
    await once(server.listen(port, "127.0.0.1"), "listening");
    servers.push(server);
    return { url: `http://127.0.0.1:${port}`, seen };
  }

  const refuse = (status: number, reason: string, code: number) => (res: ServerResponse) => {
    res
      .writeHead(status, { "content-type": "application/json" })
      .end(JSON.stringify({ code, status: "ERROR", reason, message: reason }));
  };
  const accept = (res: ServerResponse): void =>
    void res.end('{"results":[{"task_id":"0000000000001","existing":false,"error":null}]}');
  const lose = (res: ServerResponse): void => void res.destroy();
  const is = (code: ErrorCode) => (e: unknown) => RowlockError.is(e, code) || assert.fail(`${e}`);

  it("whose answer is lost is made again under the same ID", async () => {
    const { url, seen } = await serve(lose, refuse(503, "unknown_outcome", 14), accept);
    const client = new Client({ addrs: url, logger: null });
    assert.equal((await client.enqueue("x")).id, "0000000000001");
    assert.equal(seen.length, 3);
    assert.equal(new Set(seen.map((s) => s.body.request_id)).size, 1);
  });

  it("reports the plain 503 of a starting member without blaming a proxy", async () => {
    const starting = (res: ServerResponse): void => void res.writeHead(503).end("this server waits for its cluster\n");
    const { url } = await serve(starting);
    const client = new Client({ addrs: url, logger: null, retryFor: 0 });
    await assert.rejects(client.queues.get("mail"), /returned HTTP 503: this server waits for its cluster/);
  });

  it("that shares a request is not sent separately if the token is invalid or the outcome is unknown", async () => {
    for (const [code, ...answers] of [
      ["denied", refuse(401, "unauthenticated", 16)],
      ["unknown_outcome", lose, refuse(403, "denied", 7)],
      ["unknown_outcome", refuse(503, "unknown_outcome", 14), refuse(403, "denied", 7)],
    ] as const) {
      const { url, seen } = await serve(...answers);
      const client = new Client({ addrs: url, logger: null });
      await Promise.all(["x", "y"].map((kind) => assert.rejects(client.enqueue(kind), is(code))));
      assert.equal(seen.length, answers.length);
    }
  });

  it("with a list of tasks is denied as a whole", async () => {
    const { url, seen } = await serve(refuse(403, "denied", 7));
    const client = new Client({ addrs: url, logger: null });
    await assert.rejects(client.enqueueMany([task("x").of(undefined), task("y").of(undefined)]), is("denied"));
    assert.equal(seen.length, 1);
  });

  it("goes to the next address when a server stops", async () => {
    const [first, second] = [await serve(refuse(503, "stopping", 14)), await serve(accept)];
    const client = new Client({ addrs: [first.url, second.url], logger: null });
    await client.enqueue("x");
    await client.enqueue("x");
    assert.deepEqual([first.seen.length, second.seen.length], [1, 2]);
  });

  /**
   * Makes a write that the first of two servers holds, and returns the simulated milliseconds after which it left that server. The clock
   * advances only while the write is held and no probe can be answered. A server that is not frozen responds after 1.8 s.
   */
  async function timeToLeave(t: TestContext, isFrozen: boolean, wait: number): Promise<number | undefined> {
    const internal = (name: string) => import(new URL(`../dist/esm/${name}.js`, import.meta.url).href);
    const [{ Link }, { Member }, clock] = await Promise.all(
      ["transport/link", "transport/member", "clock"].map(internal),
    );
    let [now, readings, unanswered] = [0, 0, 0];
    let held: ServerResponse | undefined;
    t.mock.method(clock.performance, "now", () => now + readings++ / 1e6); // the client orders events by their times
    const { send } = Member.prototype;
    t.mock.method(Member.prototype, "send", async function (this: unknown, request: { isProbe?: boolean }) {
      const { isProbe } = request;
      const answerable = Number(!!isProbe && !isFrozen);
      unanswered += answerable;
      try {
        return await send.call(this, request);
      } finally {
        unanswered -= answerable;
        if (!isProbe) held = undefined;
      }
    });
    const hold = (res: ServerResponse): void => {
      held = res;
    };
    const [first, second] = [await serve(accept, hold, isFrozen ? () => {} : accept), await serve(accept)];
    // This has the interval of the client's checks, so the two timers alternate.
    const ticker = setInterval(() => {
      if (!held || unanswered > 0) return;
      now += 100;
      if (isFrozen || now < 1_800) return;
      accept(held);
      held = undefined;
    }, 100);
    const link = new Link({ urls: [first.url, second.url] }, { retryFor: 30_000, attemptTimeout: 10_000 }, console);
    try {
      const call = { method: "POST", path: "/write", once: true };
      await link.call(call);
      await link.call({ ...call, wait });
    } finally {
      clearInterval(ticker);
      link.close();
    }
    return second.seen.length > 0 ? now : undefined;
  }

  for (const [what, wait, limit] of [
    ["write", 0, 1_000],
    ["long poll", 20_000, 2_000],
  ] as const) {
    it(`that is a ${what} leaves a silent server early`, async (t) => {
      const time = await timeToLeave(t, true, wait);
      assert.ok(time && time <= limit, `it left after ${time} ms`);
    });

    it(`that is a slow ${what} stays at a server that responds`, async (t) => {
      assert.equal(await timeToLeave(t, false, wait), undefined);
    });
  }

  for (const [took, verdict, leaves] of [
    [2_000, "slow", false],
    [4_000, "frozen", true],
  ] as const) {
    it(`takes a server that answered a probe after ${took} ms for ${verdict}`, async (t) => {
      const internal = (name: string) => import(new URL(`../dist/esm/${name}.js`, import.meta.url).href);
      const [{ Member }, clock] = await Promise.all(["transport/member", "clock"].map(internal));
      let now = 0;
      t.mock.method(clock.performance, "now", () => now);
      const member = new Member((await serve(() => {})).url);
      const send = member.send.bind(member);
      const request = { method: "POST", path: "/", body: "", timeout: 60_000 };
      let ticker: NodeJS.Timeout | undefined;
      t.after(() => {
        clearInterval(ticker);
        member.close();
      });
      // Only the first probe is answered.
      await new Promise<void>((answered) => {
        member.send = async () => {
          member.send = () => new Promise(() => {});
          now += took;
          member.heard();
          answered();
        };
        member.heard();
        send({ ...request, isUrgent: true }).catch(() => {});
        ticker = setInterval(() => (now += 200), 100); // it alternates with the member's checks
      });
      const failure = await send({ ...request, isUrgent: true, timeout: 2_000 }).catch((e: Error) => e);
      assert.match(failure.cause.message, leaves ? /health checks/ : /timed out/);
    });
  }

  it("that may have been executed says so, and any other that it wasn't", async () => {
    const outcome = async (answer: (res: ServerResponse) => void): Promise<Client> =>
      new Client({ addrs: (await serve(answer)).url, logger: null, retryFor: "50ms" });
    await assert.rejects((await outcome(lose)).enqueue("x"), is("unknown_outcome"));
    for (const reason of ["not_leader", "second_cluster"])
      await assert.rejects((await outcome(refuse(503, reason, 14))).enqueue("x"), is("unavailable"));
    await assert.rejects((await outcome(refuse(429, "no_space", 8))).enqueue("x"), is("no_space"));
    const nobody = new Client({ addrs: `127.0.0.1:${await freePort()}`, logger: null, retryFor: "50ms" });
    await assert.rejects(nobody.enqueue("x"), is("unavailable"));
  });

  it("that is aborted on its way may have been executed", async () => {
    const stop = new AbortController();
    const { url } = await serve(() => stop.abort());
    const client = new Client({ addrs: url, logger: null });
    await assert.rejects(client.queues.pause("mail", { signal: stop.signal }), is("unknown_outcome"));
    await assert.rejects(client.queues.pause("mail", { signal: stop.signal }), is("aborted"));
    await assert.rejects(client.enqueue("x", undefined, { signal: stop.signal }), is("aborted"));
  });

  it("of a program that makes many has a number in place of an ID", async () => {
    const { url, seen } = await serve((res, req) =>
      req.url === "/v1/producers" ? void res.end('{"producer_id":"7"}') : accept(res),
    );
    const client = new Client({ addrs: url, logger: null });
    for (let i = 0; i < 10; i++) await client.enqueue("x");
    const [, last] = seen.filter((s) => s.body.producer_id === "7");
    assert.deepEqual([last?.body.sequence, last?.body.acked_below], ["2", "2"]);
    assert.equal(seen.filter((s) => s.body.request_id).length, 8);
  });

  it("that spoils a request doesn't spoil those that travel with it", async () => {
    const { url } = await serve(refuse(400, "invalid", 3), accept, refuse(400, "invalid", 3));
    const client = new Client({ addrs: url, logger: null, inFlight: 1 });
    const [good, bad] = await Promise.allSettled([client.enqueue("good"), client.enqueue("bad")]);
    assert.deepEqual([good.status, bad.status], ["fulfilled", "rejected"]);
  });

  it("reads a response in any framing and any fragments", async () => {
    let fragments: Buffer[] = [];
    const server = createTcpServer({ noDelay: true }, (socket) => {
      socket.on("error", () => {});
      socket.on("data", async (request) => {
        if (request.includes("/v1/status")) return void socket.write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}");
        for (const fragment of fragments)
          await new Promise((written) => socket.write(fragment, () => setImmediate(written)));
        socket.end();
      });
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const addrs = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const cuts = fc.array(fc.nat(), { maxLength: 6 });
    const roundTrip = fc.property(
      fc.string({ unit: "binary" }),
      fc.nat(2),
      fc.boolean(),
      cuts,
      async (text, framing, interim, at) => {
        const body = JSON.stringify({ text });
        const size = Buffer.byteLength(body);
        const chunked = `Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n${(size - 1).toString(16)}\r\n${body.slice(1)}\r\n0\r\n\r\n`;
        const rest = [`Content-Length: ${size}\r\n\r\n${body}`, chunked, `\r\n${body}`][framing];
        const raw = Buffer.from(`${interim ? "HTTP/1.1 100 Continue\r\n\r\n" : ""}HTTP/1.1 200 OK\r\n${rest}`);
        const offsets = [0, ...at.map((n) => n % raw.length).sort((a, b) => a - b)];
        fragments = offsets.map((from, i) => raw.subarray(from, offsets[i + 1]));
        assert.deepEqual(await new Client({ addrs, logger: null, retryFor: 0 }).call("GET", "/x"), { text });
      },
    );
    await fc.assert(roundTrip, { seed: 1 }).finally(() => server.close());
  });

  it("percent-encodes a path, which therefore cannot add headers", async () => {
    const { url, seen } = await serve(accept);
    await new Client({ addrs: `${url}/prefix/` }).call("GET", "/tasks?where=é b\r\nX: y");
    assert.equal(seen[0]?.path, "/prefix/v1/tasks?where=%C3%A9%20b%0D%0AX:%20y");
  });
});

describe("the proxy variables", () => {
  it("select a proxy by scheme, except for loopback and NO_PROXY", async () => {
    const { proxyFor } = await import(new URL("../dist/esm/transport/proxy.js", import.meta.url).href); // not exported
    const warnings: string[] = [];
    const proxy = (url: string, env: object) => proxyFor(new URL(url), env, (m: string) => warnings.push(m));
    const env = { HTTP_PROXY: "plain:3128", https_proxy: "http://ada:p%40ss@secure" };
    assert.deepEqual(proxy("http://n1", env), { host: "plain", port: 3128, authorization: "" });
    assert.deepEqual(proxy("https://n1", env), {
      host: "secure",
      port: 80,
      authorization: "Proxy-Authorization: Basic YWRhOnBAc3M=\r\n",
    });
    const NO_PROXY = "example.com, .internal,n2:8080 10.0.0.0/8,fd00::1";
    for (const host of "localhost 127.0.0.2 [::1] example.com a.example.com a.internal n2:8080 10.1.2.3 [fd00::1]".split(
      " ",
    )) {
      assert.equal(proxy(`http://${host}`, { ...env, NO_PROXY }), undefined, host);
    }
    for (const host of ["badexample.com", "n2", "192.0.2.1", "[fd00::2]", "127.example.org"]) {
      assert.ok(proxy(`http://${host}`, { ...env, NO_PROXY }), host);
      assert.equal(proxy(`http://${host}`, { ...env, no_proxy: "*" }), undefined, host);
    }
    assert.equal(proxy("http://n1", { HTTP_PROXY: "socks5://ada:secret@p" }), undefined);
    assert.deepEqual(warnings, ["rowlock: ignoring HTTP_PROXY: expected http://[user:password@]host[:port]"]);
  });
});
