// Repairs, messages and cancellations, on a server and in the test client; and how a worker reacts to a server's limits.
import assert from "node:assert/strict";
import { after, before, describe, it, type TestContext } from "node:test";
import { setTimeout as pause, setImmediate } from "node:timers/promises";
import { type Client, Permanent, StepFailed, steps, TaskCancelled, type TaskInfo, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { until } from "./programs.ts";
import { throughProxy } from "./proxy.ts";
import { Server } from "./server.ts";
import { limiter } from "./step-rules-handler.ts";

type Types = Parameters<Client["worker"]>[0];
/** Runs tasks until one has a state or reason. */
type Run = (id: string, want: string) => Promise<TaskInfo>;

let server: Server;
let queues = 0;
before(async () => {
  server = await Server.start();
});
after(() => server?.stop());

function work(t: TestContext, client: Client, types: Types, queue: string): Run {
  if (!(client instanceof TestClient)) {
    const working = client.work(types, { queues: queue, concurrency: 4, stopOn: [] });
    t.after(() => {
      client.close();
      return working;
    });
  }
  return async (id, want) => {
    await until(async () => {
      if (client instanceof TestClient) await client.run(types);
      const { state, reason, errors } = await client.get(id);
      if (state === want || reason === want) return true;
      assert.doesNotMatch(
        state,
        /completed|cancelled|dead_letter/,
        `${state}, want ${want}: ${errors.at(-1)?.message}`,
      );
      return false;
    });
    return client.get(id);
  };
}

for (const [place, connect] of Object.entries({
  "a server": () => server.client(),
  "the test client": () => new TestClient(),
})) {
  const test = (name: string, body: (t: TestContext, client: Client, queue: string) => Promise<void>) =>
    it(name, (t) => body(t, connect(), `q${++queues}`));

  describe(`steps on ${place}`, { timeout: 240_000, concurrency: true }, () => {
    test("a retry runs only the parallel step that failed", async (t, client, queue) => {
      const paid: number[] = [];
      const pay = (i: number) => (paid.push(i) === 1 ? Promise.reject(new Permanent("wrong account")) : pause(200));
      const type = task("payroll", { queue }, () =>
        Promise.all([0, 1, 2].map((i) => steps.run(`pay/${i}`, () => pay(i), { maxAttempts: 3 }))),
      );
      const run = work(t, client, type, queue);
      const { id } = await client.enqueue(type);
      await run(id, "dead_letter");
      await client.retry(id);
      await run(id, "completed");
      assert.deepEqual(paid, [0, 1, 2, 0]);
    });

    test("a retry repeats a failure of run unless new work has followed it", async (t, client, queue) => {
      const effects: string[] = [];
      const type = task("saga", { queue }, async (compensates: boolean) => {
        try {
          await steps.run("ship", () => Promise.reject(new Permanent(String(effects.push("ship")))));
        } finally {
          if (compensates) await steps.timer("refund", "1h");
        }
      });
      const run = work(t, client, type, queue);
      for (const compensates of [true, false]) {
        const { id } = await client.enqueue(type, compensates);
        await run(id, "dead_letter");
        await client.retry(id);
        await run(id, "dead_letter");
        assert.equal(effects.splice(0).length, compensates ? 1 : 2);
      }
    });

    test("a failure is retried under a limiter", async (t, client, queue) => {
      const calls: number[] = [];
      const upload = (n: number) => assert.ok(calls.push(n) !== 2);
      const type = task("upload", { queue, backoff: { delays: [1] } }, () => {
        const limited = limiter(2);
        return Promise.all([1, 2, 3, 4].map((n) => limited(() => steps.run(`upload/${n}`, () => upload(n)))));
      });
      await work(t, client, type, queue)((await client.enqueue(type)).id, "completed");
      assert.deepEqual(calls.sort(), [1, 2, 2, 3, 4]);
    });

    test("a shield delays the signal to a running step until it closes", async (t, client, queue) => {
      const seen: boolean[] = [];
      const type = task("shield", { queue }, async (_, { id }) => {
        let signal: AbortSignal | undefined;
        const hang = () => {
          signal = steps.abortSignal();
          return pause(600_000, undefined, { signal });
        };
        const cleanup = async () => {
          await steps.run("cancel", () => client.cancel(id, { grace: "1h" }).then(() => {}));
          seen.push(signal?.aborted === true);
        };
        await Promise.all([steps.run("hang", hang), steps.shield(cleanup)]);
      });
      await work(t, client, type, queue)((await client.enqueue(type)).id, "cancelled");
      assert.deepEqual(seen, [false]);
    });

    test("a graceful cancellation interrupts all steps that start together", async (t, client, queue) => {
      const effects: string[] = [];
      const type = task("together", { queue }, async (_, { id }) => {
        await steps.run("cancel", () => client.cancel(id, { grace: "1h" }).then(() => {}));
        await Promise.allSettled(["a", "b", "c"].map((name) => steps.run(name, () => effects.push(name))));
        await steps.run("undo", () => effects.push("undo"));
      });
      await work(t, client, type, queue)((await client.enqueue(type)).id, "cancelled");
      assert.deepEqual(effects, ["undo"]);
    });

    test("a graceful cancellation interrupts a wait that starts together with a step", async (t, client, queue) => {
      const type = task("beside", { queue }, async (_, { id }) => {
        await steps.run("cancel", () => client.cancel(id, { grace: "1h" }).then(() => {}));
        await Promise.allSettled([steps.wait("never"), steps.run("work", () => {})]);
      });
      await work(t, client, type, queue)((await client.enqueue(type)).id, "cancelled");
    });

    test("a graceful cancellation interrupts a step whose retry is being written", async (t, client, queue) => {
      const type = task("retrying", { queue }, async (_, { id }) => {
        let fail = (): void => {};
        const failing = new Promise((_, reject) => {
          fail = () => reject(new Error("busy"));
        });
        let retry: Promise<unknown> | undefined;
        await steps.shield(async () => {
          retry = steps.run("pay", () => failing, { backoff: { delays: ["1h"] } });
          retry.catch(() => {});
          await pause(1);
          await steps.run("cancel", () => client.cancel(id, { grace: "1h" }).then(() => {}));
          failing.catch(() => {});
          fail();
          await setImmediate();
        });
        await Promise.allSettled([retry, steps.run("work", () => {})]);
      });
      await work(t, client, type, queue)((await client.enqueue(type)).id, "cancelled");
    });

    test("a shield that begins during a cancellation does not hide other waits", async (t, client, queue) => {
      const type = task("audited", { queue }, async (_, { id }) => {
        await steps.run("cancel", () => client.cancel(id, { grace: "1h" }).then(() => {}));
        const audit = () => steps.run("audit", () => pause(200));
        await Promise.allSettled([steps.wait("never"), steps.run("work", () => {}), steps.shield(audit)]);
      });
      await work(t, client, type, queue)((await client.enqueue(type)).id, "cancelled");
    });

    test("a task that has had a lease compensates its first step", async (t, client, queue) => {
      const effects: string[] = [];
      const type = task("first", { queue, backoff: { delays: ["1h"] } }, () =>
        steps
          .run("charge", () => assert.fail())
          .catch((e) =>
            e instanceof TaskCancelled ? steps.run("refund", () => effects.push("refund")) : assert.fail(),
          ),
      );
      const run = work(t, client, type, queue);
      const { id } = await client.enqueue(type);
      await run(id, "sleeping");
      await client.cancel(id, { grace: "1h" });
      await run(id, "cancelled");
      assert.deepEqual(effects, ["refund"]);
    });

    test("a repair repeats only the named step, with the same key", async (t, client, queue) => {
      const keys: string[] = [];
      const type = task("only", { queue }, async () => {
        for (const name of ["a", "b"]) await steps.run(name, (key) => keys.push(key));
      });
      const run = work(t, client, type, queue);
      const { id } = await client.enqueue(type);
      await run(id, "completed");
      await run((await client.retryOnlyStep(id, "a", { unfinishedOnly: false })).newId ?? "", "completed");
      assert.deepEqual(keys, [`${id}/a`, `${id}/b`, `${id}/a`]);
    });

    test("a parent sees that its child was retried", async (t, client, queue) => {
      let isBroken = true;
      const child = task("payout", { maxAttempts: 1 }, () => (isBroken ? assert.fail() : "paid"));
      const type = task("parent", { queue }, () => steps.all([steps.spawn("ann", child), steps.signal("bank")]));
      const run = work(t, client, [type, child], queue);
      const { id } = await client.enqueue(type);
      await run(id, "waiting_for_signal");
      const ann = (await client.steps(id)).find((e) => e.name === "ann")?.childId ?? "";
      await run(ann, "dead_letter");
      isBroken = false;
      await client.retry(ann);
      await client.signal(id, "bank", 1);
      assert.deepEqual((await run(id, "completed")).result, ["paid", 1]);
    });

    test("a new step waits until the reaction to a failure is replayed", async (t, client, queue) => {
      let runs = 0;
      const effects: string[] = [];
      const type = task("barrier", { queue }, async () => {
        const stop = new AbortController();
        // Only the replay reaches the hotel before the abort.
        const delay = ++runs === 1 ? 60_000 : 0;
        const hotel = pause(delay, undefined, stop).then(() =>
          steps.run("hotel", () => effects.push("hotel"), { signal: stop.signal }),
        );
        const flight = pause(50).then(() => steps.run("flight", () => assert.fail(), { maxAttempts: 1 }));
        await Promise.all([hotel, flight]).catch(() => stop.abort());
        await steps.run("refund", () => effects.push("refund"));
        await steps.wait("settled");
        await hotel.catch(() => {});
      });
      const run = work(t, client, type, queue);
      const { id } = await client.enqueue(type);
      await run(id, "waiting_for_signal");
      await client.signal(id, "settled");
      await run(id, "completed");
      assert.deepEqual([effects, runs > 1], [["refund"], true]);
    });

    test("first sees a signal that arrives during the attempt", async (t, client, queue) => {
      const type = task("agent", { queue }, async (_, { id }) => {
        const stop = await steps.signal("stop");
        await steps.run("turn", () => client.signal(id, "stop", "enough"));
        return (await steps.first("check", [stop, steps.timer("now", 0)], { keep: true })).result();
      });
      const done = await work(t, client, type, queue)((await client.enqueue(type)).id, "completed");
      assert.equal(done.result, "enough");
    });

    test("messages start a task, are deduplicated, and are listed by mailbox", async (t, client, queue) => {
      const type = task("cart", { queue }, async () => [
        await steps.receive("1", queue),
        await steps.receive("2", queue),
      ]);
      const cart = type.of(undefined, { unique: "ada" });
      const { id, ...first } = await client.send(cart, queue, "a", { messageId: "m1" });
      assert.deepEqual(first, { duplicate: false, started: true });
      assert.deepEqual(await client.send(cart, queue, "x", { messageId: "m1" }), {
        id,
        duplicate: true,
        started: false,
      });
      await assert.rejects(client.send(type.of(), queue), { code: "invalid" });
      const run = work(t, client, type, queue);
      assert.deepEqual((await run(id, "waiting_for_signal")).waitingFor, [queue]);
      await client.enqueue("other", 1, { queue: "unserved" });
      const listed: string[] = [];
      for await (const found of client.list({ waitingFor: queue })) listed.push(found.id);
      await client.send({ queue, unique: "ada" }, queue, "b");
      assert.deepEqual([listed, (await run(id, "completed")).result], [[id], ["a", "b"]]);
    });

    for (const where of ["wait", "step"]) {
      test(`a graceful cancellation arrives at a ${where}, and lets the handler compensate`, async (t, client, queue) => {
        const effects: string[] = [];
        const type = task("trip", { queue }, async (_, { id }) => {
          await steps.run("book", () => (where === "step" ? client.cancel(id, { grace: "1h" }) : undefined));
          try {
            await (where === "step" ? steps.run("ship", () => effects.push("ship")) : steps.wait("approval"));
          } catch (e) {
            await steps.sleep("resume", 20);
            if (e instanceof TaskCancelled) await steps.run("refund", () => effects.push("refund"));
            throw e;
          }
        });
        const run = work(t, client, type, queue);
        const { id } = await client.enqueue(type);
        if (where === "wait") await run(id, "waiting_for_signal").then(() => client.cancel(id, { grace: "1h" }));
        const { errors } = await run(id, "cancelled");
        assert.deepEqual([effects, errors], [["refund"], []]);
      });
    }

    test("a retry finishes a compensation that has failed", async (t, client, queue) => {
      const effects: string[] = [];
      const type = task("booking", { queue }, async (_, { id }) => {
        await steps.run("charge", () => client.cancel(id, { grace: "1h" }));
        try {
          await steps.run("mail", () => effects.push("mail"));
        } catch (e) {
          await steps.run("refund", () => effects.push("refund"));
          await steps.run("release", () => {
            if (effects.push("release") === 2) throw new Permanent("the airline is down");
          });
          throw e;
        }
      });
      const run = work(t, client, type, queue);
      const { id } = await client.enqueue(type);
      await run(id, "dead_letter");
      await client.cancel(id, { grace: "1h" });
      assert.equal((await client.get(id)).state, "dead_letter");
      await client.retry(id);
      await run(id, "cancelled");
      assert.deepEqual(effects, ["refund", "release", "release"]);
    });

    test("a graceful cancellation does not replace a shielded compensation", async (t, client, queue) => {
      const effects: string[] = [];
      const type = task("order", { queue }, async (_, { id }) => {
        const refund = () => assert.ok(effects.push("refund") > 1);
        await steps
          .run("ship", () => assert.fail(), { maxAttempts: 1 })
          .catch(async () => {
            await client.cancel(id, { grace: "1h" });
            await steps.shield(() => steps.run("refund", refund, { maxAttempts: 2, backoff: { delays: [50] } }));
          });
        await (await steps.checkpoint("refunded", false)).save(true);
        await steps.run("more", () => effects.push("more"));
      });
      await work(t, client, type, queue)((await client.enqueue(type)).id, "cancelled");
      assert.deepEqual(effects, ["refund", "refund"]);
    });

    test("a step that hangs fails before its task times out", async (t, client, queue) => {
      const type = task("hung", { queue, timeout: "3s" }, async () => {
        const e = await steps.run("ship", () => new Promise(() => {}), { maxAttempts: 1 }).catch((e) => e);
        // fixed wait: the compensation needs more than the rest of the first attempt
        return steps.run("refund", () => pause(400, e instanceof StepFailed && e.code === "timeout"));
      });
      const done = await work(t, client, type, queue)((await client.enqueue(type)).id, "completed");
      assert.equal(done.result, true);
    });
  });
}

describe("a worker", { timeout: 240_000, concurrency: true }, () => {
  const refused = (code: number, reason: string) => ({
    status: 200,
    body: { results: [{ error: { code, reason, message: reason } }] },
  });

  it("keeps the value of a step whose record is refused for lack of memory", async (t) => {
    let [writes, calls] = [0, 0];
    const client = await throughProxy(t, server, (path) =>
      path.endsWith(":write") && ++writes < 3 ? refused(8, "no_memory") : undefined,
    );
    const type = task("full", { queue: "full" }, () => steps.run("pay", () => ++calls));
    const { result, errors } = await work(t, client, type, "full")((await client.enqueue(type)).id, "completed");
    assert.deepEqual([result, errors, writes], [1, [], 3]);
  });

  it("starts no step after the server has asked for a pause", async (t) => {
    const entry = { number: 1, kind: "step", name: "a", state: "done" };
    const paused = { status: 200, body: { results: [{ entry, pause_seconds: 3600 }] } };
    const client = await throughProxy(t, server, (path) => (path.endsWith(":write") ? paused : undefined));
    const ran: string[] = [];
    const type = task("paused", { queue: "paused" }, async () => {
      for (const name of ["a", "b"]) await steps.run(name, () => ran.push(name));
    });
    const { id } = await client.enqueue(type);
    await client.work(type, { maxTasks: 1, stopOn: [] });
    const { state, errors } = await client.get(id);
    assert.deepEqual([ran, state, errors], [["a"], "scheduled", []]);
  });

  it("starts again if a failure that it has seen is repaired", async (t) => {
    const client = server.client();
    let isBroken = true;
    const child = task("flaky", { maxAttempts: 1 }, () => (isBroken ? assert.fail() : "paid"));
    const type = task("repaired", { queue: "repaired" }, async () => {
      const handle = await steps.spawn("child", child);
      return handle.result().catch(async () => {
        isBroken = false;
        await client.retry(handle.id);
        return steps.run("refund", () => "refunded");
      });
    });
    const { result, errors } = await work(
      t,
      client,
      [type, child],
      "repaired",
    )((await client.enqueue(type)).id, "completed");
    assert.deepEqual([result, errors], ["paid", []]);
  });

  it("gives a step most of the task's timeout", async (t) => {
    const client = server.client();
    let attempts = 0;
    const type = task("fresh", { queue: "fresh", timeout: "4s" }, async () => {
      attempts++;
      await steps.run("slow", () => pause(2_100)); // fixed wait: more than half of the timeout
      return steps.run("ship", () => attempts > 1, { maxAttempts: 1 });
    });
    assert.equal((await work(t, client, type, "fresh")((await client.enqueue(type)).id, "completed")).result, true);
  });

  it("reads only the changes of a journal that it has seen", async (t) => {
    const reads: string[] = [];
    const client = await throughProxy(t, server, (path) => void (/\/journals\/\w+\?/.test(path) && reads.push(path)));
    const type = task("long", { queue: "long" }, async () => {
      let total = 0;
      for (let i = 0; i < 6; i++) {
        const { list } = await steps.run(`llm/${i}`, () => ({ list: ["x".repeat(400_000)] }));
        total += list.pop()?.length ?? 0; // must not change the worker's copy
        await steps.sleep(`pause/${i}`, 20);
      }
      return total;
    });
    const { result } = await work(t, client, type, "long")((await client.enqueue(type)).id, "completed");
    assert.equal(result, 2_400_000);
    assert.ok(reads.length <= 6 && reads.slice(1).every((path) => path.includes("since=")), reads.join("\n"));
  });
});
