// When a wait suspends the task: at once if no other branch is running, and never under one that is.
import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, connect, createServer } from "node:net";
import { describe, it, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";

/** Runs a handler until its first suspension, and returns its entries and the worker's warnings. */
async function suspend(handler: () => Promise<unknown>): Promise<{ names: string[]; warnings: string[] }> {
  const warnings: string[] = [];
  const client = new TestClient({ logger: { info: () => {}, warn: (message) => void warnings.push(message) } });
  const type = task("branches", { timeout: "6s" }, handler);
  const { id } = await client.enqueue(type);
  await client.run(type);
  assert.equal((await client.get(id)).reason, "waiting_for_signal");
  return { names: (await client.steps(id)).map((e) => e.name).sort(), warnings };
}

/** Returns activities outside steps. Their connections are open before a handler starts. */
async function activities(t: TestContext): Promise<Record<string, () => PromiseLike<unknown>>> {
  const later = (run: () => void): void => void setTimeout(run, 30); // fixed wait: a slow server
  const http = createHttpServer((_, res) => later(() => res.end("{}"))).listen(0, "127.0.0.1");
  const database = createServer((peer) => peer.on("data", (query) => later(() => peer.write(query)))).listen(
    0,
    "127.0.0.1",
  );
  await Promise.all([once(http, "listening"), once(database, "listening")]);
  const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}`;
  const socket = connect((database.address() as AddressInfo).port, "127.0.0.1");
  await Promise.all([once(socket, "connect"), (await fetch(url)).json()]);
  t.after(() => {
    socket.destroy();
    database.close();
    http.close().closeAllConnections();
  });
  return {
    "a query on an open socket": () => new Promise((resolve) => socket.once("data", resolve).write("select")),
    "a request": async () => (await fetch(url)).json(),
    "a request whose response is not read": () => fetch(url),
    "a response that is read through a TransformStream": async () => {
      const { body } = await fetch(url);
      for await (const _ of body?.pipeThrough(new TextDecoderStream()) ?? []);
    },
    "a TransformStream that a callback ends": async () => {
      const { readable, writable } = new TransformStream();
      later(() => void writable.close());
      await readable.pipeTo(new WritableStream());
    },
    // biome-ignore lint/suspicious/noThenProperty: libraries have promises of their own
    "a thenable": () => ({ then: later }) as unknown as PromiseLike<void>,
    "a promise that is resolved with a timer's": () => new Promise((resolve) => resolve(pause(30))),
    "a promise that is resolved with a thenable": () => {
      const then = (done: () => void): void => void Promise.resolve().then(() => later(done));
      return new Promise((resolve) => resolve({ then }));
    },
    "a race with a timeout": () => Promise.race([pause(30), pause(60_000, undefined, { ref: false })]),
  };
}

describe("a suspension", { concurrency: true }, () => {
  it("waits for a branch outside steps, and for nothing that it leaves behind", async (t) => {
    for (const [name, activity] of Object.entries(await activities(t))) {
      const got = await suspend(async () => {
        const branch = async (): Promise<void> => {
          await activity();
          await steps.run("request", () => {});
        };
        branch().catch(() => {});
        await steps.wait("webhook");
      });
      assert.deepEqual(got, { names: ["request", "webhook"], warnings: [] }, name);
    }
  });

  it("waits for a promise that is shared between tasks", async () => {
    const token = pause(100);
    const got = await suspend(() =>
      Promise.all([steps.wait("webhook"), token.then(() => steps.run("request", () => {}))]),
    );
    assert.deepEqual(got.names, ["request", "webhook"]);
  });

  it("is not delayed by an interval, or by helpers around the wait", async (t) => {
    const approval = async (): Promise<unknown> => steps.wait("webhook").catch(() => {});
    const got = await suspend(async () => {
      const interval = setInterval(() => {}, 5);
      t.after(() => clearInterval(interval));
      await Promise.all([approval(), steps.first("race", [steps.signal("other")])]);
    });
    assert.deepEqual(got.warnings, []);
  });

  it("is delayed by an endless branch only for a bounded time, with a warning", async (t) => {
    const heartbeat = async (): Promise<void> => {
      while (!t.signal.aborted) await pause(50, undefined, { ref: false });
    };
    const { warnings } = await suspend(() => Promise.all([steps.wait("webhook"), heartbeat()]));
    assert.match(warnings.join(), /a suspension was delayed by a branch/);
  });

  it("warns of a branch that it has cut off", async () => {
    let late: (() => void) | undefined;
    const { warnings } = await suspend(() => {
      late = AsyncResource.bind(() => void steps.run("late", () => assert.fail()));
      return steps.wait("webhook");
    });
    late?.();
    assert.match(warnings.join(), /a branch reached a step after the task was suspended/);
  });

  it("leaves branches a moment in a handler that is no longer watched, as on Bun", async () => {
    const type = task("rare", async (waits: boolean) => {
      if (waits) await Promise.all([steps.wait("webhook"), pause(1).then(() => steps.run("request", () => {}))]);
    });
    const client = new TestClient();
    await client.enqueueMany(Array.from({ length: 20 }, () => type.of(false)));
    const { id } = await client.enqueue(type, true);
    await client.run(type);
    assert.deepEqual(
      (await client.steps(id)).map((e) => e.name),
      ["webhook", "request"],
    );
  });
});
