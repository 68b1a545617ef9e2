// Waits beyond the 256 that have a long poll each.
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { describe, it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { type Client, task } from "@rowlock/sdk";
import { type Rule, throughProxy } from "./proxy.ts";
import { Server, serverForFile } from "./server.ts";

const { server, client: direct } = await serverForFile();

const add = (queue: string, count: number, client = direct) =>
  client.enqueueMany(
    Array.from({ length: count }, (_, i) => task<number>("same", { queue }).of(i, { unique: `${i}` })),
  );

/** Takes all long polls of a client until the test ends. */
async function crowd(t: TestContext, client: Client): Promise<Client> {
  const blocker = await client.enqueue("never", undefined, { queue: "blockers" });
  for (let i = 0; i < 256; i++) client.wait(blocker).catch(() => {});
  t.after(() => client.close());
  return client;
}

/** Returns a crowded client, and the number of polls that it has sent. */
async function proxied(t: TestContext, rule: Rule = () => undefined) {
  const seen = { polls: 0 };
  const client = await throughProxy(t, server, (path, body) => {
    if (path !== "/v1/tasks:poll") return undefined;
    seen.polls++;
    return rule(path, body);
  });
  const polled = async (count = 1): Promise<void> => {
    for (const wanted = seen.polls + count; seen.polls < wanted;) await pause(5);
  };
  return { client: await crowd(t, client), seen, polled };
}

/** Returns the connections that are opened from now until the test ends. */
function socketsOf(t: TestContext): Set<Socket> {
  const sockets = new Set<Socket>();
  const count = (message: unknown) => sockets.add((message as { socket: Socket }).socket);
  subscribe("net.client.socket", count);
  t.after(() => unsubscribe("net.client.socket", count));
  return sockets;
}

const NO_ROUTE = { status: 404, body: { code: 5, status: "NOT_FOUND", message: "no such route" } };

describe("many waits", { timeout: 120_000 }, () => {
  it("need few connections, also by key", async (t) => {
    const receipts = await add("many", 1200);
    await direct.enqueueMany(receipts.map((_, i) => task<number>("same").of(i, { unique: `k${i}`, uniqueFor: "1h" })));
    const same = task("same", (i: number) => i);
    const sockets = socketsOf(t);
    const client = server.client();
    t.after(() => client.close());
    const results = Promise.all([
      ...receipts.map((r) => client.result(r)),
      ...receipts.map((_, i) => client.result({ unique: `k${i}` })),
    ]);
    await direct.work(same, { queues: ["many", "default"], untilEmpty: true, stopOn: [] });
    assert.deepEqual(await results, [...receipts.keys(), ...receipts.keys()]);
    assert.ok(sockets.size > 256 && sockets.size <= 300, `${sockets.size} connections`);
  });

  for (const [name, rule] of Object.entries<Rule>({ answered: () => undefined, refused: () => NO_ROUTE })) {
    it(`end one by one when polls are ${name}`, async (t) => {
      const { client, polled } = await proxied(t, rule);
      const [ends, stays] = (await add(name, 2)).map((r) => r.id) as [string, string];
      const abort = new AbortController();
      const ended = client.wait(ends);
      const checkpoint = assert.rejects(client.waitForCheckpoint(ends, "status"), { reason: "task_ended" });
      const aborted = assert.rejects(client.wait(stays, { signal: abort.signal }), { code: "aborted" });
      const closed = assert.rejects(client.wait(stays), { code: "closed" });
      await Promise.all([
        assert.rejects(client.wait("00000000ZZZZZ"), { code: "not_found" }),
        assert.rejects(client.wait("no ID"), { code: "invalid" }),
        assert.rejects(client.wait(stays, { timeout: 50 }), { code: "unavailable", message: /not finished within 50/ }),
      ]);
      await polled();
      await direct.cancel(ends);
      assert.equal((await ended).state, "cancelled");
      assert.equal((await client.wait(ends, { timeout: 0 })).state, "cancelled");
      abort.abort();
      await Promise.all([checkpoint, aborted]);
      client.close();
      await closed;
    });
  }

  it("get no long poll that becomes free, until they are few", async (t) => {
    const [ended, stays] = (await add("free", 2)).map((r) => r.id) as [string, string];
    await direct.cancel(ended);
    let longPolls = 0;
    const client = await throughProxy(t, server, (path) => {
      if (path.includes(`${ended}:wait`)) longPolls++;
      return undefined;
    });
    t.after(() => client.close());
    const start = () => {
      const abort = new AbortController();
      const wait = client.wait(stays, { signal: abort.signal }).catch(() => {});
      return async () => {
        abort.abort();
        await wait;
      };
    };
    const stops = Array.from({ length: 257 }, start);
    for (const [wanted, stop] of stops.slice(0, 2).entries()) {
      await stop();
      await client.wait(ended);
      assert.equal(longPolls, wanted);
    }
  });

  it("need few connections, although each has a token of its own", async (t) => {
    const { id } = await direct.enqueue("never", undefined, { queue: "tokens" });
    const sockets = socketsOf(t);
    let calls = 0;
    const client = await crowd(t, server.client({ token: () => `token${calls++}` }));
    const ended = Promise.all(Array.from({ length: 300 }, () => client.wait(id)));
    await assert.rejects(client.wait(id, { timeout: 50 }), { code: "unavailable" });
    await direct.cancel(id);
    await ended;
    assert.ok(sockets.size <= 300, `${sockets.size} connections`);
  });

  it("poll less often while nothing ends", async (t) => {
    const { client, seen } = await proxied(t);
    const { id } = await direct.enqueue("never", undefined, { queue: "idle" });
    await assert.rejects(client.wait(id, { timeout: "3s" }), { code: "unavailable" });
    assert.ok(seen.polls <= 20, `${seen.polls} polls`);
  });

  it("time out during an outage, and otherwise outlast it", async (t) => {
    let isDown = true;
    const { client } = await proxied(t, () => (isDown ? "lose the response" : undefined));
    const { id } = await direct.enqueue("never", undefined, { queue: "outage" });
    const ended = client.wait(id);
    await assert.rejects(client.wait(id, { timeout: 50 }), { code: "unavailable" });
    await direct.cancel(id);
    isDown = false;
    assert.equal((await ended).state, "cancelled");
  });

  it("continue after the leader has died", async (t) => {
    const members = await Server.cluster(3);
    t.after(() => Promise.all(members.map((m) => m.stop())));
    const client = (members[0] as Server).client({ addrs: members.map((m) => m.url) });
    t.after(() => client.close());
    const receipts = await add("failover", 600, client);
    const ended = Promise.all(receipts.map((r) => client.wait(r)));
    const { leader_id } = await client.call<{ leader_id: string }>("GET", "/status");
    await (members[Number(leader_id.slice(1))] as Server).kill();
    await client.cancel(receipts.map((r) => r.id));
    assert.ok((await ended).every((t) => t.state === "cancelled"));
  });
});
