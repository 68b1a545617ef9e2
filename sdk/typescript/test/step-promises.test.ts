// What becomes of a handler's promises: late awaits, shared limiters and lost races. It also runs the guide's examples of them.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { type Duration, Permanent, steps, TaskCancelled, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import pLimit from "p-limit";
import { until } from "./programs.ts";
import { example } from "./step-guides.ts";
import { limiter } from "./step-rules-handler.ts";

// The test runner fails a test that causes an unhandled rejection.
const turns = async (): Promise<void> => {
  for (let i = 0; i < 20; i++) await nextTurn();
};

/** Returns a limiter that, like p-limit, resolves the promise of a call with the promise of its function. */
function resolvingLimiter(slots: number): <T>(call: () => Promise<T>) => Promise<T> {
  const limit = limiter(slots);
  return (call) =>
    new Promise((resolve) => {
      limit(() => {
        const result = call();
        resolve(result);
        return result;
      }).catch(() => {});
    });
}

async function begin(handler: () => Promise<unknown>, timeout: Duration = "1m") {
  const warnings: string[] = [];
  const client = new TestClient({ logger: { info: () => {}, warn: (message) => void warnings.push(message) } });
  const type = task("job", { backoff: { delays: ["1h"] }, timeout }, handler);
  const { id } = await client.enqueue(type);
  const run = async (scheduled = false) => {
    await client.run(type, { scheduled });
    await turns();
    return client.get(id);
  };
  return { client, id, run, warnings };
}

describe("the promises of steps", { timeout: 60_000 }, () => {
  it("may be awaited after they have rejected", async () => {
    const decline = () => Promise.reject(new Permanent("declined"));
    const { run } = await begin(async () => {
      const late = await steps.signal("late", 1);
      const cursor = await steps.checkpoint("cursor", 0);
      await steps.sleep("nap", "1m");
      const promises = [
        steps.run("run", decline),
        steps.shield(() => steps.run("shielded", decline)),
        steps.all([steps.candidate("candidate", decline)]),
        steps.first("empty", []),
        steps.spawn("child", null as never),
        late.result(),
        cursor.save(1, null as never),
      ];
      await steps.run("slow", turns);
      await turns();
      return (await Promise.allSettled(promises)).map((result) => result.status);
    });
    assert.deepEqual((await run(true)).result, Array(7).fill("rejected"));
  });

  it("do not delay a suspension when a limiter's promises follow them", async () => {
    let limit = resolvingLimiter(2);
    const down = () => assert.fail("down");
    const call = (name: string) => limit(() => steps.run(name, down));
    const handlers = {
      await: async () => void (await call("a")),
      all: () => Promise.all([call("a"), call("b")]),
      allSettled: () => Promise.allSettled([call("a"), call("b")]),
      race: async () =>
        void (await limit(() => steps.first("race", [steps.candidate("a", down), steps.timer("late", "1h")]))),
    };
    for (const [name, handler] of Object.entries(handlers)) {
      limit = resolvingLimiter(2); // a suspended handler keeps its slots
      const { run, warnings } = await begin(handler, "6s");
      assert.equal((await run()).reason, "sleeping", name);
      assert.doesNotMatch(warnings.join(), /a suspension was delayed/, name);
    }
  });

  it("are reported if a receive starts behind one that has lost a race", async () => {
    const races = {
      native: () => Promise.race([steps.receive("old", "inbox"), steps.run("work", () => {})]),
      first: () => steps.first("race", [steps.message("old", "inbox"), steps.candidate("work", () => {})]),
    };
    for (const [name, race] of Object.entries(races)) {
      const { run, warnings } = await begin(() => race().then(() => steps.receive("new", "inbox")));
      assert.equal((await run()).reason, "waiting_for_signal");
      const expected = /"new" waits behind "old", which gets the next message in mailbox "inbox"/;
      assert.equal(warnings.filter((w) => expected.test(w)).length, name === "native" ? 1 : 0, name);
    }
  });
});

describe("the guide", { timeout: 60_000 }, () => {
  it("races steps", async () => {
    const signals: AbortSignal[] = [];
    const bought: unknown[] = [];
    const quote = (carrier: string, signal: AbortSignal) =>
      signals.push(signal) && carrier === "ups" ? 7 : new Promise(() => {});
    const choose = example("steps-races", "choose", { quote });
    const { run } = await begin(async () => {
      const carrier = await choose();
      await steps.run("buy", () => assert.ok(bought.push(carrier) > 1));
    });
    assert.deepEqual(
      [(await run(true)).state, bought, signals.length, signals[0]?.aborted],
      ["completed", ["ups", "ups"], 2, true],
    );
  });

  it("stops a limiter's queue at a cancellation", async () => {
    const users = ["ada", "bob", "eve", "joe"];
    const mailed: string[] = [];
    const mail = async (user: string): Promise<void> => {
      if (mailed.push(user) === 2) await job.client.cancel(job.id, { grace: "1h" });
    };
    const job = await begin(async () => {
      const limit = limiter(1);
      let cancelled: TaskCancelled | undefined;
      const send = async (user: string) => {
        if (cancelled) throw cancelled;
        try {
          await steps.run(`mail/${user}`, () => mail(user));
        } catch (e) {
          if (e instanceof TaskCancelled) cancelled = e;
          throw e;
        }
      };
      await Promise.allSettled(users.map((user) => limit(() => send(user))));
      if (cancelled) throw cancelled;
    });
    assert.deepEqual([(await job.run()).state, mailed], ["cancelled", ["ada", "bob"]]);
  });

  it("keeps no slot of a limiter during a backoff", async () => {
    const users = ["ada", "bob", "eve"];
    const tried: string[] = [];
    const mail = async (user: string) => assert.ok(tried.push(user) > users.length);
    const { run, warnings } = await begin(
      example("steps-limiters", "newsletter", { mail, pLimit: () => pLimit(1) }, users),
      "6s",
    );
    assert.deepEqual([(await run()).reason, tried], ["sleeping", users]);
    assert.doesNotMatch(warnings.join(), /a suspension was delayed/);
    assert.equal((await run(true)).state, "completed");
  });

  it("skips the calls that are queued inside steps at a cancellation", async () => {
    const mailed: string[] = [];
    const mail = async (user: string): Promise<void> => {
      const signal = steps.abortSignal();
      mailed.push(user);
      await turns();
      await job.client.cancel(job.id, { grace: "1h" });
      await until(() => signal.aborted);
    };
    const job = await begin(example("steps-limiters", "newsletter", { mail, pLimit: () => pLimit(1) }, ["ada", "bob"]));
    assert.deepEqual([(await job.run()).state, mailed], ["cancelled", ["ada"]]);
  });

  it("counts each message once only if the checkpoint forgets it", async () => {
    const withoutForget = async () => {
      const cart = await steps.checkpoint<string[]>("cart", []);
      for (let i = 0; !cart.value.includes("checkout"); i++) {
        const item = await steps.receive<string>(`item/${i}`, "items");
        await cart.save([...cart.value, item]);
      }
    };
    const carts = {
      "tea,tea,milk,tea,milk,checkout": withoutForget,
      "tea,milk,checkout": example("steps-signals", "shop", {}),
    };
    for (const [cart, handler] of Object.entries(carts)) {
      const { client, id, run } = await begin(handler);
      for (const item of ["tea", "milk", "checkout"]) {
        await client.send(id, "items", item);
        await run();
      }
      assert.equal(String((await client.steps(id)).find(({ name }) => name === "cart")?.value), cart);
    }
  });
});
