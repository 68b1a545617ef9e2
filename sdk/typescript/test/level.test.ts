// A client checks the cluster's feature level before it sends a call.
import assert from "node:assert/strict";
import { describe, it, type TestContext } from "node:test";
import { task } from "@rowlock/sdk";
import { throughProxy } from "./proxy.ts";
import { serverForFile } from "./server.ts";

const { server } = await serverForFile();

type Reply = { status: number; body?: object };

const at = (feature_level: number, supported_level = feature_level): Reply => ({
  status: 200,
  body: { feature_level, supported_level },
});

/** Returns a client that gets these replies for the status, and then the server's own, with the paths that it has requested. */
async function withStatus(t: TestContext, ...replies: (Reply | "lose the response")[]) {
  const paths: string[] = [];
  const client = await throughProxy(t, server, (path) => {
    paths.push(path.replace("/v1", ""));
    return path === "/v1/status" ? replies.shift() : undefined;
  });
  return { client, paths };
}

describe("the feature level", { timeout: 60_000 }, () => {
  it("is checked once", async (t) => {
    const { client, paths } = await withStatus(t);
    for (const kind of ["a", "b"]) await client.enqueue(kind);
    assert.deepEqual(paths, ["/status", "/tasks", "/tasks"]);
  });

  it("stops a client, a watch and a worker until the servers are upgraded", async (t) => {
    const { client, paths } = await withStatus(t, at(13), at(13, 14), at(13));
    const message = /requires feature level 14, and the cluster is at level 13: upgrade all servers/;
    const refusal = { code: "state", reason: "feature_level", message };
    await assert.rejects(client.enqueue("a"), refusal);
    await assert.rejects(client.watch()[Symbol.asyncIterator]().next(), refusal);
    await assert.rejects(client.work(task("a", assert.fail), { stopOn: [] }), refusal);
    assert.deepEqual(paths, Array(3).fill("/status"));
    await client.enqueue("a");
  });

  it("is awaited while the cluster forms", async (t) => {
    const { client, paths } = await withStatus(t, at(0, 14), at(1, 14));
    await client.enqueue("a");
    assert.deepEqual(paths, ["/status", "/status", "/status", "/tasks"]);
  });

  it("stops nothing if the member is about to raise it, or its status is refused", async (t) => {
    const denied = { status: 403, body: { code: 7, status: "PERMISSION_DENIED", reason: "denied" } };
    for (const reply of [at(13, 15), denied, { status: 404 }]) {
      const { client, paths } = await withStatus(t, reply);
      for (const kind of ["a", "b"]) await client.enqueue(kind);
      assert.deepEqual(paths, ["/status", "/tasks", "/tasks"]);
    }
  });

  it("leaves no doubt about a call if its response is lost", async (t) => {
    const { client, paths } = await withStatus(t, "lose the response");
    await client.call("POST", "/tasks", { tasks: [{ queue: "default", kind: "a" }] }); // it cannot be sent twice
    assert.deepEqual(paths, ["/status", "/status", "/tasks"]);
  });

  it("can be higher for one option", async (t) => {
    const { client, paths } = await withStatus(t, at(14), at(14, 15), at(15));
    const { change } = client as unknown as { change(...args: unknown[]): Promise<unknown> }; // it is internal
    const send = () =>
      change.call(client, "POST", "/tasks", { tasks: [{ queue: "q", kind: "a" }] }, {}, { level: 15, what: "novelty" });
    await client.enqueue("a");
    await assert.rejects(send(), /novelty requires feature level 15, and the cluster is at level 14/);
    await send();
    await send();
    assert.deepEqual(paths, ["/status", "/tasks", "/status", "/status", "/tasks", "/tasks"]);
  });
});
