// Schedules as application data: reading them whole, updating them, and conditional writes.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, it } from "node:test";
import {
  type EnqueueMiddleware,
  openKeyring,
  Permanent,
  RowlockError,
  type ScheduleChanges,
  type ScheduleInfo,
  task,
} from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { throughProxy } from "./proxy.ts";
import { binary, Server, serverForFile } from "./server.ts";

const { server, client } = await serverForFile();
const { schedules, queues } = client;

const dir = mkdtempSync(join(tmpdir(), "rowlock-schedules-"));
after(() => rmSync(dir, { recursive: true }));
const keys = join(dir, "keys");
execFileSync(binary, ["key", "create", keys], { stdio: "pipe" });
const keyed = server.client({ codec: openKeyring(keys) });
after(() => keyed.close());

type Digest = { to: string[]; since?: Date | string };
const digest = task<Digest>("digest");
const empty = digest.of({ to: [] });
const CHANGED = { code: "changed_meanwhile" };

const recipients = (s: ScheduleInfo): string[] => (s.task?.payload as Digest | undefined)?.to ?? [];
const adding = (to: string) => (s: ScheduleInfo) => ({ task: digest.of({ to: [...recipients(s), to] }) });

/** Returns a stored schedule in the API's form, without what changes by itself. */
async function definition(name: string): Promise<Record<string, object>> {
  const { schedule } = await client.call<{ schedule: Record<string, object> }>("GET", `/schedules/${name}`);
  const { etag: _etag, revision: _revision, updated_at: _updatedAt, health: _health, ...rest } = schedule;
  return rest;
}

it("returns a schedule's task, workflow or batch with the types of its values", async () => {
  const payload = { to: ["ada"], since: new Date(0) };
  const one = digest.of(payload, { queue: "mail", timeout: "1m", labels: { team: "a" } });
  for (const { schedules } of [client, keyed]) {
    await schedules.put("whole", "@yearly", one, { catchUp: 3 });
    const { task: t, misfire } = await schedules.get("whole");
    assert.deepEqual(
      [t?.queue, t?.kind, t?.payload, t?.timeout, t?.labels],
      ["mail", "digest", payload, 60_000, { team: "a" }],
    );
    assert.deepEqual(misfire, { policy: "catch_up", catchUpTicks: 3, grace: 60_000 });

    await schedules.putWorkflow("whole", "@yearly", { a: empty, b: digest.of(payload, { after: ["a"] }) });
    const second = (await schedules.get("whole")).workflow?.tasks[1];
    assert.deepEqual([second?.ref, second?.payload], ["b", payload]);
    assert.deepEqual(second?.dependencies, [{ ref: "a", when: "success" }]);

    await schedules.putBatch("whole", "@yearly", { onDeath: one }, [empty]);
    const { batch, task: none } = await schedules.get("whole");
    assert.deepEqual([batch?.onDeath?.payload, batch?.tasks[0]?.payload, none], [payload, { to: [] }, undefined]);
  }
});

it("lists one customer's schedules, whose payloads cannot be mistaken for empty ones", async () => {
  for (const name of ["customer-4.digest", "customer-42.digest"]) await schedules.put(name, "@yearly", empty);
  const listed = await Array.fromAsync(schedules.list("customer-4."));
  assert.deepEqual(
    listed.map((s) => [s.name, s.task?.kind]),
    [["customer-4.digest", "digest"]],
  );
  assert.throws(() => listed[0]?.task?.payload, /a list omits payloads/);
  assert.ok(JSON.stringify(listed));
});

it("changes only the given fields", async () => {
  await client.call("PUT", "/schedules/fields", {
    spec: { expression: "0 9 1 1 *\nexcept *-12-25", time_zone: "Asia/Tokyo", end_at: "2099-01-01T00:00:00.000001Z" },
    task: { queue: "mail", kind: "digest", payload_json: { to: [] }, priority: 0, cost: 2, labels: { team: "a" } },
    misfire: { policy: "catch_up", catch_up_ticks: 3 },
    declared: { owner: "shop", fields: {} },
    max_runs: 7,
    paused: true,
  });
  const before = await definition("fields");
  const updated = await schedules.update("fields", { keepTicks: 5, zone: undefined });
  assert.deepEqual([updated.owner, updated.paused], ["shop", true]);
  assert.deepEqual(await definition("fields"), { ...before, history_ticks: 5 });

  const update = (changes: ScheduleChanges) => schedules.update("fields", changes);
  assert.equal((await update({ expression: "0 8 1 1 *" })).spec.expression, "0 8 1 1 *\nexcept *-12-25");
  assert.equal((await update({ except: "*-12-24" })).spec.expression, "0 8 1 1 *\nexcept *-12-24");
  const { spec, maxRuns } = await update({ except: null, zone: null, endingAt: null, endAfterRuns: null });
  assert.deepEqual([spec, maxRuns], [{ expression: "0 8 1 1 *", jitter: 0 }, 0]);
  assert.equal((await update({ misfire: "skip" })).misfire.catchUpTicks, 0);
  assert.equal((await update({ catchUp: 2 })).misfire.policy, "catch_up");
  assert.equal((await update({ catchUp: null })).misfire.policy, "fire_once");

  const previewed = await schedules.update("fields", { keepTicks: 9 }, { dryRun: true });
  assert.deepEqual([previewed.historyTicks, (await schedules.get("fields")).historyTicks], [9, 5]);
});

it("keeps the options that a new task lacks", async () => {
  const options = { queue: "mail", priority: 0, ordered: "k", unique: "u", cost: 2, labels: { team: "a" } };
  await schedules.put("options", "@yearly", digest.of({ to: [], since: new Date(0) }, options));
  const update = async (changes: ScheduleChanges) => (await schedules.update("options", changes)).task;

  const payload = { to: ["ada"], since: new Date(0).toISOString() };
  let t = await update({ task: digest.of(payload, { singleton: "s", labels: { plan: "b" } }) });
  assert.deepEqual([t?.payload, t?.labels], [payload, { team: "a", plan: "b" }]);
  assert.deepEqual([t?.queue, t?.priority, t?.cost, t?.singletonKey, t?.ordered], ["mail", 0, 2, "s", false]);

  const dated = { to: [], since: new Date(0) };
  await update({ task: digest.of(dated) });
  t = await update({ taskOptions: { priority: 9, cost: null, unique: null, labels: null } });
  assert.deepEqual([t?.queue, t?.priority, t?.cost, t?.uniqueKey], ["mail", 9, undefined, undefined]);
  assert.deepEqual([t?.payload, t?.labels], [dated, {}]);
  assert.equal((await update({ task: task("ping").of() }))?.payload, undefined);

  assert.equal((await schedules.update("options", { workflow: { a: empty } })).task, undefined);
  await assert.rejects(update({ taskOptions: { priority: 1 } }), /only to a single task/);
  assert.equal((await schedules.update("options", { batch: { tasks: [empty, empty] } })).batch?.tasks.length, 2);
  assert.equal((await update({ task: empty }))?.queue, "default");
});

it("sends back fields that it does not know", async (t) => {
  await schedules.put("future", "@yearly", empty);
  const { schedule } = await client.call<{ schedule: Record<string, object> }>("GET", "/schedules/future");
  const future = { ...schedule, a: 1, spec: { ...schedule.spec, b: 2 }, task: { ...schedule.task, c: 3 } };
  let sent = { a: 0, spec: { b: 0 }, task: { c: 0 } };
  const proxied = await throughProxy(t, server, (path, body) => {
    if (body.length > 0) sent = JSON.parse(body.toString());
    return path.includes("future") ? { status: 200, body: { schedule: future } } : undefined;
  });
  await proxied.schedules.update("future", { zone: "Asia/Tokyo", task: empty, taskOptions: { priority: 1 } });
  assert.deepEqual([sent.a, sent.spec.b, sent.task.c], [1, 2, 3]);
});

it("loses no concurrent edit or pause, and restores no deleted schedule", async () => {
  await schedules.put("busy", "@yearly", empty);
  const names = ["a", "b", "c", "d", "e", "f"];
  await Promise.all([...names.map((to) => schedules.update("busy", adding(to))), schedules.pause("busy")]);
  assert.deepEqual(recipients(await schedules.get("busy")).sort(), names);

  const resumed = await schedules.update("busy", async ({ paused }) => {
    if (paused) await schedules.resume("busy");
    return { keepTicks: 5 };
  });
  assert.deepEqual([resumed.paused, resumed.historyTicks], [false, 5]);

  const deleting = () => schedules.delete("busy").then(() => ({ keepTicks: 6 }));
  await assert.rejects(schedules.update("busy", deleting), { code: "not_found" });
  await assert.rejects(schedules.get("busy"), { code: "not_found" });
});

it("applies an update once if its response is lost", async (t) => {
  await schedules.put("lost", "@yearly", empty);
  let writes = 0;
  const proxied = await throughProxy(t, server, (_, body) => {
    if (body.length === 0) return undefined;
    if (++writes === 1) return "lose the response";
    if (writes === 2) execFileSync(binary, ["schedule", "pause", "lost", "--addr", server.grpcAddr], { stdio: "pipe" });
    return undefined;
  });
  const updated = await proxied.schedules.update("lost", adding("ada"));
  assert.deepEqual([recipients(updated), updated.paused, writes], [["ada"], true, 2]);
});

it("updates an encrypted schedule without its key", async () => {
  const secret = digest.of({ to: ["ada"], since: new Date(0) });
  const { etag } = await keyed.schedules.put("secret", "@yearly", secret);
  assert.equal((await keyed.schedules.update("secret", { task: secret })).etag, etag);

  const updated = await schedules.update("secret", { zone: "Asia/Tokyo", taskOptions: { priority: 9 } });
  assert.throws(() => updated.task?.payload, { reason: "missing_key" });
  await assert.rejects(schedules.update("secret", adding("bob")), { reason: "missing_key" });
  assert.deepEqual((await keyed.schedules.get("secret")).task?.payload, secret.payload);

  assert.deepEqual(recipients(await keyed.schedules.update("secret", adding("bob"))), ["ada", "bob"]);
  await assert.rejects(schedules.get("secret").then(recipients), { reason: "missing_key" });
});

it("runs the middleware only on a new task, and restarts an ended schedule only by a change", async (t) => {
  let calls = 0;
  const counting: EnqueueMiddleware = (t) => ({ ...t, options: { ...t.options, fairKey: `call ${++calls}` } });
  const hooked = server.client({ middleware: [counting] });
  t.after(() => hooked.close());
  const sync = task("sync", { queue: "ending" }, (_: string) => {
    throw new Permanent("gone");
  });
  await schedules.put("ended", "@every 1s", sync.of("a"), { endAfterFailures: 1 });
  await client.work(sync, { maxTasks: 1, stopOn: [] });

  assert.deepEqual([(await hooked.schedules.update("ended", {})).ended, calls], ["max_failures", 0]);
  assert.equal((await hooked.schedules.update("ended", { task: sync.of("a") })).ended, "max_failures");
  const restarted = await hooked.schedules.update("ended", { task: sync.of("b"), expression: "@yearly" });
  assert.equal(restarted.ended, undefined);
  assert.match(restarted.task?.fairKey ?? "", /^call/);
  assert.equal((await hooked.schedules.update("ended", { keepTicks: 5 })).task?.fairKey, restarted.task?.fairKey);
});

it("refuses a write with an outdated etag", async () => {
  const { etag } = await schedules.put("form", "@yearly", empty, { etag: "none" });
  await assert.rejects(schedules.put("form", "@monthly", empty, { etag: "none" }), CHANGED);
  const current = await schedules.update("form", { keepTicks: 5 }, { etag });
  await assert.rejects(schedules.update("form", { keepTicks: 6 }, { etag }), (e) => RowlockError.is(e, "state"));
  await assert.rejects(schedules.putWorkflow("form", "@yearly", { empty }, { etag }), CHANGED);
  await assert.rejects(schedules.putBatch("form", "@yearly", {}, [empty], { etag }), CHANGED);
  await assert.rejects(schedules.delete("form", { etag }), CHANGED);
  await schedules.delete("form", { etag: current.etag });

  const first = await queues.set("form", { maxRunning: 1 }, { etag: "none" });
  await queues.set("form", { maxRunning: 2 }, { etag: first.etag });
  await assert.rejects(queues.set("form", { maxRunning: 3 }, { etag: first.etag }), CHANGED);
  await assert.rejects(queues.delete("form", { etag: first.etag }), CHANGED);
  await queues.set("form", first.settings); // settings that were read carry no condition
  await queues.delete("form", { etag: (await queues.get("form")).etag });
});

it("refuses a change or an etag that it would ignore", async () => {
  const { etag } = await schedules.put("strict", "@yearly", empty);
  const wrong = [
    undefined,
    () => undefined,
    { paused: false },
    { timezone: null },
    { etag },
    { task: null },
    { task: digest },
    { expression: null },
    { dialect: "quartz" },
    { task: empty, workflow: { empty } },
    { taskOptions: { priorty: null } },
  ];
  for (const changes of wrong) await assert.rejects(schedules.update("strict", changes as never), { code: "invalid" });
  for (const missing of [undefined, null, ""]) {
    const options = { etag: missing as string };
    await assert.rejects(schedules.update("strict", { keepTicks: 5 }, options), { code: "invalid" });
    await assert.rejects(schedules.put("strict", "@daily", empty, options), { code: "invalid" });
    await assert.rejects(schedules.delete("strict", options), { code: "invalid" });
    await assert.rejects(queues.set("strict", { maxRunning: 1 }, options), { code: "invalid" });
  }
  assert.equal((await schedules.get("strict")).etag, etag);
});

it("writes nothing unconditionally below feature level 15", async (t) => {
  const [old] = (await Server.cluster(1, "--max-feature-level", "14")) as [Server];
  t.after(() => old.stop());
  const { schedules, queues } = old.client();
  const stored = await schedules.put("old", "@yearly", empty);
  assert.deepEqual([stored.etag, stored.task?.payload], ["", { to: [] }]);

  const refusal = { code: "state", reason: "feature_level" };
  await assert.rejects(schedules.update("old", { keepTicks: 5 }), refusal);
  await assert.rejects(schedules.put("old", "@daily", empty, { etag: "none" }), refusal);
  await assert.rejects(schedules.delete("old", { etag: "none" }), refusal);
  await assert.rejects(queues.set("old", { maxRunning: 1 }, { etag: "none" }), refusal);
  await assert.rejects(queues.delete("old", { etag: "none" }), refusal);
  assert.equal((await schedules.get("old")).revision, stored.revision);
});

it("is read but not updated in the test client", async () => {
  const { schedules, queues } = new TestClient();
  await schedules.put("double", "@yearly", digest.of({ to: ["ada"] }));
  assert.deepEqual(recipients(await schedules.get("double")), ["ada"]);
  const refusal = /does not support the field etag/;
  await assert.rejects(schedules.update("double", { keepTicks: 5 }), refusal);
  await assert.rejects(schedules.delete("double", { etag: "none" }), refusal);
  await assert.rejects(queues.set("double", { maxRunning: 1 }, { etag: "none" }), refusal);
});
