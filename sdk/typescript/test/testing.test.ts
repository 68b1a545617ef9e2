import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { handle, Permanent, RetryAfter, RowlockError, Snooze, sandboxed, steps, task } from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";

const sendEmail = task<{ to: string; name?: string }, string>("send_email", { queue: "mail" });

describe("a client without a server", () => {
  it("tells what was enqueued", async () => {
    const client = new TestClient();
    await client.enqueue(sendEmail, { to: "ada@example.com", name: "Ada" }, { delay: "1h" });
    const t = await client.assertEnqueued(sendEmail, { to: "ada@example.com" }, { queue: "mail", state: "scheduled" });
    assert.equal(t.payload.name, "Ada");
    await client.assertNotEnqueued(sendEmail, { to: "bob@example.com" });
    await assert.rejects(
      client.assertEnqueued(sendEmail, { to: "bob@example.com" }),
      /send_email {"to":"ada@example.com","name":"Ada"} in mail/,
    );
    await assert.rejects(client.assertNotEnqueued(sendEmail), /was enqueued/);
    client.clear();
    assert.deepEqual(await client.enqueued(), []);
  });

  it("accepts asymmetric matchers", async () => {
    const any = (type: string) => ({ $$typeof: Symbol("matcher"), asymmetricMatch: (v: unknown) => typeof v === type });
    const client = new TestClient();
    await client.enqueue("order", { id: "a1", at: new Date(5), lines: [{ sku: 7, count: 1 }] });
    await client.assertEnqueued("order", {
      id: any("string"),
      at: new Date(5),
      lines: [{ sku: any("number"), count: 1 }],
    });
    await client.assertEnqueued("order", any("object"), { id: any("string") as never });
    for (const other of [
      { id: any("number") },
      { id: any("string"), at: new Date(6) },
      { lines: [{ sku: any("number") }] },
    ] as object[]) {
      await assert.rejects(client.assertEnqueued("order", other), /no task of kind order/);
      await client.assertNotEnqueued("order", other);
    }
  });

  it("runs what was enqueued, with what that enqueues", async () => {
    const client = new TestClient();
    const welcome = handle(sendEmail, ({ to }) => `sent to ${to}`);
    const signUp = task("sign_up", async ({ mail }: { mail: string }) => {
      await client.enqueue(sendEmail, { to: mail });
    });
    await client.enqueue(signUp, { mail: "ada@example.com" });
    const ran = await client.run([signUp, welcome]);
    assert.deepEqual(
      ran.map((t) => [t.kind, t.state, t.result]),
      [
        ["sign_up", "completed", undefined],
        ["send_email", "completed", "sent to ada@example.com"],
      ],
    );
  });

  it("retries and waits by a clock that tests move", async () => {
    const client = new TestClient();
    let runs = 0;
    const flaky = task("flaky", () => {
      if (++runs < 3) throw new Error("no route to host");
      return runs;
    });
    const receipt = await client.enqueue(flaky, undefined, { delay: "1h" });
    assert.deepEqual(await client.run(flaky), []);
    client.advance("1h");
    await client.run(flaky);
    assert.equal((await client.get(receipt)).state, "scheduled");
    await client.run(flaky, { scheduled: true });
    assert.equal(await client.result(receipt), 3);
  });

  it("keeps unique keys, request IDs, dependencies, workflows and batches", async () => {
    const client = new TestClient();
    const part = task("part", (n: number) => n * 2);
    const sum = task("sum", (_: undefined, t) => t.parents.reduce((all, p) => all + (p.result as number), 0));

    const first = await client.enqueue(part, 1, { unique: "one" });
    await assert.rejects(
      client.enqueue(part, 2, { unique: "one" }),
      (e) => RowlockError.is(e, "conflict") && e.existingId === first.id,
    );
    assert.deepEqual(await client.enqueue(part, 2, { unique: "one", uniqueMode: "return" }), {
      id: first.id,
      existing: true,
    });
    assert.equal(
      (await client.enqueue(part, 3, { requestId: "r" })).id,
      (await client.enqueue(part, 3, { requestId: "r" })).id,
    );

    const graph = await client.workflows.enqueue("totals", {
      total: sum.of(undefined, { after: ["a", "b"] }),
      a: part.of(2),
      b: part.of(3),
    });
    const batch = await client.batches.create({ onSuccess: sum.of() });
    await client.enqueue(part, 5, { inBatch: batch.id });
    await client.batches.close(batch.id);
    await client.run([part, sum]);
    assert.equal(await client.result(graph.taskIds.total), 10);
    assert.equal((await client.workflows.get(graph.workflowId)).state, "completed");
    assert.equal((await client.batches.get(batch.id)).onSuccess?.state, "enqueued");
    assert.equal((await client.batches.get(batch.id)).outcome, "succeeded");
  });

  it("counts a retried fan-out's finished tasks, and fails the batch whose callback dies", async () => {
    const client = new TestClient();
    const part = task("part", { unique: "k", uniqueMode: "return", uniqueFor: "1h" }, () => 1);
    const total = task("total", { maxAttempts: 1 }, () => assert.fail("a result is missing"));
    let id = "";
    const fanOut = task("fan-out", async (_: undefined, t) => {
      ({ id } = await client.batches.create({ onSuccess: total.of(), onDeath: total.of() }));
      await client.enqueue(part, undefined, { inBatch: id });
      if (t.attempt === 1) throw new Error("disconnected");
      await client.batches.close(id);
    });
    await client.enqueue(fanOut);
    await client.run([fanOut, part, total], { throwErrors: false });
    client.advance("1m");
    await client.run([fanOut, part, total], { throwErrors: false });
    const { completed, outcome, failedTaskId, onSuccess, onDeath } = await client.batches.get(id);
    assert.deepEqual([completed, outcome, failedTaskId, onDeath?.state], [1, "failed", onSuccess?.taskId, "never"]);
  });

  it("keeps schedules, and triggers them", async () => {
    const client = new TestClient();
    await client.schedules.put("nightly", "0 3 * * *", sendEmail.of({ to: "ops@example.com" }));
    await client.schedules.trigger("nightly");
    await client.assertEnqueued(sendEmail, { to: "ops@example.com" }, { schedule: "nightly" });
    await client.schedules.delete("nightly");
    await assert.rejects(client.schedules.get("nightly"), (e) => RowlockError.is(e, "not_found"));
  });

  it("moves the time to live of a debounced task", async () => {
    const client = new TestClient();
    const options = { debounce: { key: "k", delay: "1h" }, ttl: "10m" } as const;
    const receipt = await client.enqueue("index", 1, options);
    client.advance("30m");
    await client.enqueue("index", 2, options);
    client.advance("65m");
    assert.equal((await client.get(receipt)).state, "pending");
    client.advance("6m");
    assert.equal((await client.get(receipt)).reason, "expired");
  });

  it("gives a child the options that follow its task", async () => {
    const client = new TestClient();
    const parent = task("parent", async () => {
      const child = sendEmail.of({ to: "ada" }, { priority: 1, maxAttempts: 2 });
      await steps.spawn("mail", child, { priority: 9, queue: "urgent", maxAttempts: undefined });
    });
    await client.enqueue(parent);
    await client.run(parent);
    await client.assertEnqueued(sendEmail, { to: "ada" }, { priority: 9, queue: "urgent", maxAttempts: 2 });
  });

  it("names what it can't do", async () => {
    await assert.rejects(new TestClient().queues.pause("mail"), /POST \/queues\/mail:pause.*rowlock dev/);
  });
});

describe("the fields of the API", () => {
  interface Schema {
    $ref?: string;
    properties?: object;
  }
  interface Operation {
    parameters?: { name: string; in: string }[];
    requestBody?: { content: Record<string, { schema: Schema }> };
  }
  const api = JSON.parse(
    readFileSync(new URL("../../../rpc/gateway/rowlock.openapi.json", import.meta.url), "utf8"),
  ) as {
    paths: Record<string, Record<string, Operation>>;
    components: { schemas: Record<string, Schema> };
  };
  const fieldsOf = (name = ""): string[] =>
    Object.keys(api.components.schemas[name.replace(/.*\//, "")]?.properties ?? {});

  it("are modelled, or refused by name", async () => {
    const refused: Record<string, string> = {};
    const probe = async (where: string, field: string, method: string, path: string, body?: object): Promise<void> => {
      const error = await new TestClient().call(method as "GET", path, body).catch((e) => e);
      if (String(error).includes(`does not support the field ${field} of`))
        refused[where] = `${refused[where] ?? ""} ${field}`.trim();
    };
    for (const [template, operations] of Object.entries(api.paths)) {
      for (const [verb, { parameters = [], requestBody }] of Object.entries(operations)) {
        const [method, path] = [verb.toUpperCase(), template.slice(3).replace(/\{\w+\}/g, "x")];
        for (const { name } of parameters.filter((p) => p.in === "query"))
          await probe(`${method} ${path}`, name, method, `${path}?${name}=1`);
        for (const name of fieldsOf(requestBody?.content["application/json"]?.schema.$ref))
          await probe(`${method} ${path}`, name, method, path, { [name]: 1 });
      }
    }
    const nested: [string, string, (message: object) => object][] = [
      ["NewTask", "/tasks", (m) => ({ tasks: [m] })],
      ["Backoff", "/tasks", (m) => ({ tasks: [{ backoff: m }] })],
      ["Dependency", "/tasks", (m) => ({ tasks: [{ dependencies: [m] }] })],
      ["JournalWrite", "/journals:write", (m) => ({ writes: [m] })],
    ];
    for (const [message, path, wrap] of nested) {
      assert.notDeepEqual(fieldsOf(message), [], message);
      for (const name of fieldsOf(message)) await probe(message, name, "POST", path, wrap({ [name]: 1 }));
    }
    // A new field is refused, and so fails this test: model it, or add it here.
    assert.deepEqual(refused, {
      "PUT /queues/x": "declared dry_run etag",
      "GET /queues/x/keys": "limit cursor",
      "GET /schedules": "limit cursor unhealthy paused owner definitions",
      "DELETE /schedules/x": "etag",
      "PUT /schedules/x": "declared etag schedule",
      "POST /schedules/x:pause": "reason",
      "GET /tasks": "limit cursor older_than_seconds worker_id where",
      "GET /tasks:get": "id",
      "GET /tasks/x": "queue unique_key",
      "GET /tasks/x:wait": "omit_payload checkpoint after queue unique_key",
      "POST /tasks/x:reschedule": "queue unique_key",
      "POST /tasks:reschedule": "id",
      "GET /tasks/x/steps": "after",
      "POST /sessions": "ttl_seconds",
      "GET /workers/x": "include_lost",
      "POST /tasks": "digest request_ids",
      "POST /tasks:delete": "only_state",
      "POST /tasks:signal": "payload_json",
      NewTask: "payload_json",
      JournalWrite: "value_json value_types",
    });
  });
});

describe("a handler by itself", () => {
  it("may report a progress that is not finite", async () => {
    const empty = task("empty", (_: undefined, t) => {
      for (const done of [0, 1, -1]) t.progress(done / 0);
      assert.throws(() => t.progress({ rows: 7 } as never), { code: "invalid" });
    });
    const { outcome, progress } = await runTask(empty);
    assert.deepEqual([outcome, ...progress.map((p) => p.percent)], ["completed", 0, 100, 0]);
  });

  it("returns its result, progress and log", async () => {
    const build = task("build", ({ rows }: { rows: number }, t) => {
      t.progress(50, "half");
      t.log.info(`attempt ${t.attempt}`);
      t.log.warn("slow:", { rows }, "rows"); // as to the console
      return { rows, at: new Date(0) };
    });
    assert.deepEqual(await runTask(build, { rows: 2 }, { attempt: 3 }), {
      outcome: "completed",
      result: { rows: 2, at: "1970-01-01T00:00:00.000Z" },
      progress: [{ percent: 50, message: "half" }],
      log: [
        { level: "info", message: "attempt 3" },
        { level: "warn", message: "slow: { rows: 2 } rows" },
      ],
      output: [],
    });
  });

  it("says what its errors mean", async () => {
    const outcome = async (e: unknown): Promise<unknown[]> => {
      const a = await runTask(
        task("x", () => {
          throw e;
        }),
      );
      return [a.outcome, a.delay];
    };
    assert.deepEqual(await outcome(new Error("x")), ["failed", undefined]);
    assert.deepEqual(await outcome(new Permanent("x")), ["permanent", undefined]);
    assert.deepEqual(await outcome(new Error("x", { cause: new Permanent("y") })), ["permanent", undefined]);
    assert.deepEqual(await outcome(new Snooze("90 s")), ["snoozed", 90_000]);
    assert.deepEqual(await outcome(new RetryAfter("x", "1m")), ["failed", 60_000]);
  });

  it("times out a step by fake timers, unless its work was due first", { timeout: 60_000 }, async (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const run = async (minutes: number, tick: number): Promise<unknown> => {
      let hasStarted = false;
      const work = (): Promise<string> =>
        new Promise((resolve) => {
          hasStarted = true;
          setTimeout(() => resolve("done"), minutes * 60_000);
        });
      const running = runTask(task("slow", () => steps.run("work", work, { timeout: "30m", maxAttempts: 1 })));
      while (!hasStarted) await turn();
      t.mock.timers.tick(tick * 60_000);
      const { result, error } = await running;
      return result ?? (error as { errorType: string }).errorType;
    };
    assert.deepEqual([await run(60, 31), await run(10, 60)], ["StepTimeout", "done"]);
  });

  it("finds the source of a sandboxed module that is not compiled", async (t) => {
    const dir = mkdtempSync(join(tmpdir(), "rowlock-source-"));
    t.after(() => rmSync(dir, { recursive: true }));
    writeFileSync(join(dir, "double.cts"), "module.exports = (n) => 2 * n;");
    const double = sandboxed(task<number, number>("double"), join(dir, "double.cjs"));
    assert.equal((await runTask(double, 4)).result, 8);
    const client = new TestClient();
    const receipt = await client.enqueue(double, 5);
    await client.work(double, { maxTasks: 1 });
    assert.equal(await client.result(receipt), 10);
  });

  it("can be told to stop", async () => {
    const wait = task("wait", (_: undefined, t) => t.signal.throwIfAborted());
    assert.equal((await runTask(wait, undefined, { stop: "shutdown" })).outcome, "released");
    assert.equal((await runTask(wait, undefined, { stop: "timeout" })).outcome, "failed");
  });
});
