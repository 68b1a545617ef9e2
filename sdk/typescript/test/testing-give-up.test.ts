// giveUpAfter and cost without a server.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Duration, failureHandler, Snooze, steps, TaskCancelled, type TaskRef, task } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";

const giveUpAfter = "5m";
const EXPIRED = "dead_letter expired";
const skipping = { scheduled: true, throwErrors: false };

const nap = task("nap", { giveUpAfter, cost: 40 }, (length: Duration) => steps.sleep("nap", length));
const approval = task("approval", { giveUpAfter }, () => steps.wait("approved"));
const longNap = task("longNap", () => steps.sleep("nap", "1h"));
const parent = task("parent", { giveUpAfter }, async () => (await steps.spawn("child", longNap, undefined)).result());
const poll = task("poll", { giveUpAfter }, () => new Snooze("2m"));

async function ending(client: TestClient, ref: TaskRef): Promise<string> {
  const { state, reason } = await client.get(ref);
  return reason ? `${state} ${reason}` : state;
}

describe("the test client", () => {
  it("stores the options", async () => {
    const client = new TestClient();
    await client.enqueue(nap, "1s", { delay: "1h" });
    const { giveUpAt, runAt } = await client.assertEnqueued(nap, undefined, { cost: 40, giveUpAfter: 300_000 });
    assert.equal(Number(giveUpAt) - Number(runAt), 300_000);
  });

  it("expires a task that waits beyond its limit", async () => {
    const client = new TestClient();
    const receipts = await client.enqueueMany([nap.of("4m", { delay: "1h" }), nap.of("6m"), approval.of(), poll.of()]);
    await client.run([nap, approval, poll], skipping);
    const endings = await Promise.all(receipts.map((receipt) => ending(client, receipt)));
    assert.deepEqual(endings, ["completed", EXPIRED, EXPIRED, EXPIRED]);
  });

  it("expires it at the limit, and not earlier", async () => {
    const client = new TestClient();
    const receipt = await client.enqueue(nap, "1h");
    await client.run(nap);
    client.advance("4m");
    assert.equal(await ending(client, receipt), "scheduled sleeping");
    client.advance("1m");
    assert.equal(await ending(client, receipt), EXPIRED);
  });

  it("ends the retries, and reports the last error", async () => {
    const client = new TestClient();
    const reports: unknown[] = [];
    const report = failureHandler("report", (_, { failure }) => void reports.push([failure.reason, failure.error]));
    const send = task("send", { giveUpAfter, backoff: { delays: ["2m"] }, onFailure: report }, () => {
      throw new Error("down");
    });
    const receipt = await client.enqueue(send);
    await client.run([send, report], skipping);
    assert.equal((await client.get(receipt)).attempt, 3);
    assert.deepEqual(reports, [["expired", "down"]]);
  });

  it("lets a running attempt finish", async () => {
    const client = new TestClient();
    const slow = task("slow", { giveUpAfter }, () => client.advance("6m"));
    const receipt = await client.enqueue(slow);
    await client.run(slow);
    assert.equal(await ending(client, receipt), "completed");
  });

  it("lets children continue without the limit", async () => {
    const client = new TestClient();
    await client.enqueue(parent);
    const ran = await client.run([parent, longNap], skipping);
    assert.deepEqual(await Promise.all(ran.map(({ id }) => ending(client, id))), [EXPIRED, "completed"]);
  });

  it("counts blocked time", async () => {
    const client = new TestClient();
    const graph = { first: longNap.of(), second: nap.of("1s", { after: ["first"] }) };
    const { taskIds } = await client.workflows.enqueue("naps", graph);
    await client.run([longNap, nap], skipping);
    assert.equal(await ending(client, taskIds.second), EXPIRED);
  });

  it("replaces the limit by the period of a graceful cancellation", async () => {
    const client = new TestClient();
    const saga = task("saga", { giveUpAfter }, async () => {
      await steps.sleep("nap", "4m").catch(async (e) => {
        if (e instanceof TaskCancelled) await steps.sleep("compensate", "10m");
        throw e;
      });
    });
    const receipt = await client.enqueue(saga);
    await client.run(saga);
    await client.cancel(receipt, { grace: "1h" });
    await client.run(saga, skipping);
    assert.deepEqual(
      [await ending(client, receipt), (await client.steps(receipt)).at(-1)?.state],
      ["cancelled cancelled", "done"],
    );
  });

  it("restarts a period that has passed at a retry", async () => {
    for (const way of ["retry", "retryFromStep"]) {
      const client = new TestClient();
      const receipt = await client.enqueue(nap, "4m");
      await client.run(nap);
      client.advance("6m");
      await (way === "retry" ? client.retry(receipt) : client.retryFromStep(receipt, "nap"));
      await client.run(nap, skipping);
      assert.equal(await ending(client, receipt), "completed", way);
    }
  });

  it("restarts the period and replaces the cost at a debounce", async () => {
    const client = new TestClient();
    const options = { debounce: { key: "key", delay: "1m" } } as const;
    const receipt = await client.enqueue(nap, "1s", options);
    client.advance("4m");
    await client.enqueue(nap, "1s", { ...options, cost: 7 });
    const { cost, giveUpAt, runAt } = await client.get(receipt);
    assert.deepEqual([cost, Number(giveUpAt) - Number(runAt)], [7, 300_000]);
  });

  it("moves the period with a task only before its first start", async () => {
    const client = new TestClient();
    const started = await client.enqueue(poll);
    await client.run(poll);
    const waiting = await client.enqueue(poll);
    for (const receipt of [started, waiting]) await client.reschedule(receipt, { delay: "1h" });
    client.advance("1h");
    assert.deepEqual([await ending(client, started), await ending(client, waiting)], [EXPIRED, "pending"]);
  });
});

it("runTask fails permanently if the task is suspended at its limit", async () => {
  assert.equal((await runTask(nap, "4m")).outcome, "completed");
  for (const { outcome, error } of [
    await runTask(nap, "6m"),
    await runTask(approval),
    await runTask(parent, undefined, { children: [longNap] }),
  ]) {
    assert.deepEqual([outcome, (error as Error).message], ["permanent", "the task is a dead letter: expired"]);
  }
});
