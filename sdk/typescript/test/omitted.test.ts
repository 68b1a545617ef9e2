// Values that the servers omit are fetched, or fail when they are read. The test client omits the same ones.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { type Client, RowlockError, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { binary, serverForFile } from "./server.ts";

const dir = mkdtempSync(join(tmpdir(), "rowlock-omitted-"));
after(() => rmSync(dir, { recursive: true }));
const tokenFile = join(dir, "token");
execFileSync(binary, ["token", "new", "--out", tokenFile], { stdio: "pipe" });
const { server, client: admin } = await serverForFile({
  flags: ["--bootstrap-token-file", tokenFile],
  config: { tokenFile },
});

const page = task("page", (size: number) => steps.run("render", () => "x".repeat(size)));
const merge = task("merge", (_: undefined, t) => t.parents.reduce((sum, p) => sum + String(p.result).length, 0));
const count = task("count", (_: undefined, t) => t.parents.filter((p) => p.resultOmitted).length);
type Type = typeof page | typeof merge;

const isState = (e: unknown): boolean => RowlockError.is(e, "state");
const isDenied = (e: unknown): boolean => RowlockError.is(e, "denied");

/** Runs the tasks of some kinds until those with the given IDs have ended. */
async function run(client: Client, types: Type[], ids: string[], workers = client): Promise<void> {
  if (client instanceof TestClient) return void (await client.run(types));
  const stop = new AbortController();
  const ended = workers.work(types, { signal: stop.signal });
  try {
    for (const id of ids) await client.wait(id);
  } finally {
    stop.abort();
    await ended;
  }
}

/** Enqueues ten parents with results of 40 kB and two children, and runs the parents. */
async function chord(client: Client): Promise<{ parents: string[]; reads: string; counts: string }> {
  const parents = (await client.enqueueMany(Array.from({ length: 10 }, () => page.of(40_000)))).map((r) => r.id);
  const reads = await client.enqueue(merge, undefined, { dependsOn: parents });
  const counts = await client.enqueue(count, undefined, { dependsOn: parents });
  await run(client, [page], parents);
  return { parents, reads: reads.id, counts: counts.id };
}

async function assertUnreadable(client: Client, id: string): Promise<void> {
  await assert.rejects(client.result(id), /dead_letter \(failed\).*could not be fetched/);
}

for (const [name, client] of Object.entries({ "a server": admin, "the test client": new TestClient() })) {
  describe(name, { timeout: 120_000 }, () => {
    it("gives a handler the results that exceed a lease", async () => {
      const { reads, counts } = await chord(client);
      await run(client, [merge, count], [reads, counts]);
      assert.deepEqual([await client.result(reads), await client.result(counts)], [400_000, 0]);
    });

    it("fails only the readers of results that are gone", async () => {
      const { parents, reads, counts } = await chord(client);
      const late = await client.enqueue(count, undefined, { dependsOn: parents });
      await client.delete(parents);
      await run(client, [merge, count], [reads, counts, late.id]);
      await assertUnreadable(client, reads);
      assert.deepEqual([await client.result(counts), await client.result(late)], [4, 4]);
    });

    it("carries few results of completed parents in an enqueue", async () => {
      const { parents, reads, counts } = await chord(client);
      await client.cancel([reads, counts]); // live tasks would share their parents' results
      const late = await client.enqueue(count, undefined, { dependsOn: parents });
      await client.delete(parents);
      await run(client, [count], [late.id]);
      assert.equal(await client.result(late), 9);
    });

    it("refuses to read the values that a snapshot omits", async () => {
      const { workflowId, taskIds } = await client.workflows.enqueue("single", { only: page.of(1) });
      const id = taskIds.only as string;
      await run(client, [page], [id]);
      const snapshots = await client.workflows.tasks(workflowId);
      snapshots.push(await client.get(id, { omitPayload: true }));
      for await (const t of client.list({ kind: "page", states: ["completed"], omitPayload: true })) snapshots.push(t);
      if (client === admin) snapshots.push((await client.explain(id)).task);
      for (const t of snapshots) {
        assert.throws(() => t.payload, isState);
        assert.throws(() => t.result, isState);
        assert.equal(JSON.parse(JSON.stringify(t)).valuesOmitted, true);
      }
    });

    it("keeps only the small steps of a finished task", async () => {
      const [small, large] = [await client.enqueue(page, 254), await client.enqueue(page, 255)];
      await run(client, [page], [small.id, large.id]);
      assert.equal((await client.steps(small))[0]?.value, "x".repeat(254));
      const [step] = await client.steps(large);
      assert.throws(() => step?.value, isState);
    });
  });
}

describe("a token that may not read results", { timeout: 120_000 }, () => {
  async function connect(role: string): Promise<Client> {
    const grants = [{ role, queues: ["*"] }];
    const { secret } = await admin.call<{ secret: string }>("POST", "/tokens", { name: role, grants });
    return server.client({ token: secret });
  }

  it("fails only the handlers that read an omitted one", async (t) => {
    const worker = await connect("worker");
    t.after(() => worker.close());
    const { reads, counts } = await chord(admin);
    await run(admin, [merge, count], [reads, counts], worker);
    await assertUnreadable(admin, reads);
    assert.equal(await admin.result(counts), 4);
  });

  it("is refused, instead of reading undefined", async (t) => {
    const viewer = await connect("viewer");
    t.after(() => viewer.close());
    const { id } = await admin.enqueue(page, 1);
    await run(admin, [page], [id]);
    await assert.rejects(viewer.result(id), isDenied);
    const snapshot = await viewer.get(id);
    assert.throws(() => snapshot.payload, isDenied);
    assert.throws(() => snapshot.result, isDenied);
  });
});
