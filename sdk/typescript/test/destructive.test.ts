// Every call that deletes, cancels or prunes, with an unknown, an empty and a missing selector.
import assert from "node:assert/strict";
import { it } from "node:test";
import { RowlockError, schedule, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { serverForFile } from "./server.ts";

const timeout = 120_000;
const { client } = await serverForFile();
const job = task("job");
const UNKNOWN_ID = "0ZZZZZZZZZZZZ";
const from = new Date("2020-01-01T00:00:00Z");
const years = { from, to: new Date("2022-06-01T00:00:00Z") };

// The bystanders. A missing name must not select those that are named "undefined".
const { id } = await client.enqueue(job, undefined, { queue: "undefined", unique: "k" });
await client.enqueue(job, undefined, { unique: "k" });
const batch = await client.batches.create();
await client.enqueue(job, undefined, { queue: "q", inBatch: batch.id });
await client.workflows.enqueue("w", { a: job.of(undefined, { queue: "q" }) });
await client.queues.set("empty", { maxRunning: 1 });
for (const name of ["undefined", "shop-a"]) await client.schedules.put(name, "@yearly", job.of(), { paused: true });

async function everything(): Promise<string[]> {
  const found = [];
  for await (const t of client.list()) found.push(`task ${t.id} ${t.state}`);
  for await (const q of client.queues.list()) found.push(`queue ${q.name}`);
  for await (const s of client.schedules.list()) found.push(`schedule ${s.name} ${s.revision}`);
  for await (const b of client.batches.list()) found.push(`batch ${b.id} ${b.state}`);
  return found;
}

/** The result of a call, which is `nothing` if it has no task or schedule to report, and its arguments. */
type Case = [want: "invalid" | "not_found" | "nothing", ...args: unknown[]];
type Cases = Record<"unknown" | "empty" | "missing", [Case, ...Case[]]>;

const byName = (unknown: string, ...more: Case[]): Cases => ({
  unknown: [["not_found", unknown], ...more],
  empty: [["invalid", ""]],
  missing: [["invalid"], ["invalid", null]],
});
const byIds = (...more: Case[]): Cases => ({
  unknown: [["not_found", UNKNOWN_ID], ["invalid", { queue: "q" }], ...more],
  empty: [
    ["invalid", ""],
    ["invalid", [""]],
    ["invalid", {}],
    ["nothing", []],
    ["invalid", { unique: "" }],
  ],
  missing: [["invalid"], ["invalid", [undefined]], ["invalid", { queue: "q", unique: undefined }]],
});
const each = (values: unknown[]): Case[] =>
  ["kind", "states", "where"].flatMap((name) =>
    values.map((v): Case => ["invalid", "delete", { queue: "q", [name]: v }]),
  );
const bySelection: Cases = {
  unknown: [
    ["not_found", "delete", { queue: "unknown" }],
    ["invalid", "delete", { queue: "q", status: "failed" }],
    ["invalid", "delete", { queue: "q", states: ["failed"] }],
    ["invalid", "delete", { queue: "q", allQueues: true }],
    ["invalid", "delete", { allQueues: "false" }],
    ["invalid", "delete", { queue: "q" }, { dryRun: true }],
    ["invalid", "delete", { queue: "q" }, { where: "false" }],
    ["invalid", "retry", { queue: "q" }, { canary: { maxFailed: 1 } }],
    ["invalid", "purge", { queue: "q" }],
  ],
  empty: [["invalid", "delete", { queue: "" }], ["invalid", "", { queue: "q" }], ...each(["", " ", [], [""]])],
  missing: [
    ["invalid", "delete"],
    ["invalid", "delete", {}],
    ["invalid", "delete", { queue: undefined }],
    ["invalid", "delete", { queue: null }],
    ["invalid", "delete", { queue: undefined, allQueues: true }],
    ["invalid", "delete", { allQueues: false }],
    ["invalid", "delete", { queue: "q", filter: undefined }],
    ["invalid", "delete", { queue: "q", filter: null }],
    ["invalid", "delete", { queue: "q" }, { where: undefined }],
    ["invalid", "retry", { queue: "q" }, { canary: { maxFailed: undefined } }],
    ...each([undefined, null]),
  ],
};

const CALLS: Record<string, Cases> = {
  cancel: byIds(["not_found", { unique: "unknown" }]),
  delete: byIds(
    ["invalid", id, { state: "dead_letter" }],
    ["invalid", id, { dryRun: true }],
    ["invalid", id, "dead_letter"],
    ["invalid", id, { onlyState: "failed" }],
    ["invalid", id, { onlyState: "" }],
    ["invalid", id, { onlyState: null }],
  ),
  "queues.purge": byName("unknown", ["invalid", "q", { states: ["dead_letter"] }], ["invalid", "q", ["dead_letter"]]),
  "queues.delete": byName("unknown", ["invalid", "empty", { dryRun: true }]),
  "schedules.delete": byName("unknown", ["invalid", "shop-a", { dryRun: true }]),
  "schedules.sync": {
    unknown: [
      ["nothing", [], { prune: "unknown-" }],
      ["invalid", [], { prefix: "shop-" }],
      ["invalid", [schedule("shop-b", "@yearly", job.of())], { prune: "shop-", previewOnly: true }],
    ],
    empty: [["invalid", [], { prune: "" }]],
    missing: [
      ["nothing", []],
      ["nothing", [], { prune: undefined }],
      ["invalid", [], { prune: null }],
    ],
  },
  "schedules.backfill": {
    unknown: [
      ["not_found", "unknown", years],
      ["invalid", "shop-a", { ...years, previewOnly: true }],
      ["invalid", "shop-a", years, { previewOnly: true }],
    ],
    empty: [
      ["invalid", "", years],
      ["invalid", "shop-a", {}],
    ],
    missing: [
      ["invalid", undefined, years],
      ["invalid", "shop-a", { ...years, from: undefined }],
    ],
  },
  "batches.cancel": byName(UNKNOWN_ID),
  "workflows.cancel": byName(UNKNOWN_ID),
  "operations.abort": byName(UNKNOWN_ID),
  "operations.count": bySelection,
  "operations.start": bySelection,
};

/** Returns the methods of the client and of its services, by names such as `queues.purge`. */
function methods(): Map<string, { owner: object; method: (...args: unknown[]) => unknown }> {
  const services = Object.entries(client).filter(([, value]) => Reflect.get(Object(value), "client") === client);
  const found = new Map();
  for (const [prefix, owner] of [["", client], ...services.map(([name, s]) => [`${name}.`, s])]) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(owner))))
      if (typeof value === "function" && name !== "constructor") found.set(prefix + name, { owner, method: value });
  }
  return found;
}

it("has cases for every call whose name or code deletes, cancels or prunes", () => {
  const destructive = /(delete|cancel|purge|prune|remove|backfill|abort)(?!l?ed|d\b)|apiSelection/i;
  const found = [...methods()].filter(([, { method }]) => destructive.test(String(method))).map(([name]) => name);
  const raw = ["change"]; // it sends any request
  assert.deepEqual(found.sort(), [...Object.keys(CALLS), ...raw].sort());
});

async function resultOf(name: string, args: unknown[]): Promise<unknown> {
  const { owner, method } = methods().get(name) ?? assert.fail(name);
  try {
    const result = await method.apply(owner, args);
    const list = (Reflect.get(Object(result), "deleted") ?? result) as { error?: RowlockError }[];
    return list.length === 0 ? "nothing" : (list[0]?.error?.code ?? result);
  } catch (e) {
    return RowlockError.is(e) ? e.code : e;
  }
}

for (const [name, cases] of Object.entries(CALLS)) {
  it(`${name} changes nothing for an unknown, an empty or a missing selector`, { timeout }, async () => {
    const before = await everything();
    for (const [want, ...args] of Object.values(cases).flat())
      assert.equal(await resultOf(name, args), want, JSON.stringify(args));
    assert.deepEqual(await everything(), before);
  });
}

it("previews with dryRun", { timeout }, async () => {
  const { schedules } = client;
  const before = await everything();
  const dryRun = true;
  const declared = [schedule("shop-b", "@yearly", job.of())];
  assert.deepEqual(await schedules.sync(declared, { prune: "shop-", dryRun }), { deleted: ["shop-a"] });
  assert.deepEqual(await schedules.sync(declared, { dryRun }), { deleted: [] });
  await assert.rejects(schedules.sync([schedule("shop-b", "never", job.of())], { dryRun }), /never/);
  assert.ok((await schedules.put("shop-a", "@daily", job.of(), { dryRun })).nextTimes.length > 0);
  await schedules.putWorkflow("new", "@daily", { a: job.of() }, { dryRun });
  await schedules.putBatch("new", "@daily", {}, [job.of()], { dryRun });
  assert.equal((await schedules.backfill("shop-a", { ...years, dryRun })).length, 3);
  assert.equal((await schedules.backfill("shop-a", years, { dryRun })).length, 3);
  assert.deepEqual(await everything(), before);
});

it("refuses to list the tasks of an empty batch ID, but not those of an empty queue name", { timeout }, async () => {
  for (const batchId of ["", undefined]) {
    await assert.rejects(client.list({ batchId }).next(), /batchId is/);
    await assert.rejects(client.page({ batchId }), /batchId is/);
  }
  await client.enqueue(job, undefined, { queue: "searched" });
  assert.ok((await client.page({ queue: "", kind: "" })).tasks.length > 0);
});

it("accepts an unknown option without a value", { timeout }, async () => {
  await client.enqueue(job, undefined, { queue: "purged" });
  assert.equal(await client.queues.purge("purged", { states: undefined, kind: null } as object), 1);
});

it("deletes only the tasks in the required state", { timeout }, async () => {
  const [due, later] = [await client.enqueue(job), await client.enqueue(job, undefined, { delay: "1h" })];
  const changes = await client.delete([due, later], { onlyState: "scheduled" });
  assert.deepEqual([changes[0]?.error?.code, changes[1]?.error, await due.state()], ["state", undefined, "pending"]);
  await assert.rejects(later.state(), { code: "not_found" });
});

it("reschedules to now only for an empty call", { timeout }, async () => {
  for (const c of [client, new TestClient()]) {
    const later = await c.enqueue(job, undefined, { delay: "30d" });
    const at = new Date(Date.now() + 9e9);
    const inherited = Object.create({ runAt: undefined });
    for (const to of [
      { runAt: undefined },
      { delay: undefined },
      { priority: null },
      { at },
      inherited,
      at,
      "1h",
      null,
    ])
      await assert.rejects(c.reschedule(later, to as never), { code: "invalid", message: /needs delay, runAt/ });
    await c.reschedule(later, { runAt: undefined, priority: 0 } as never);
    assert.equal(await later.state(), "scheduled");
    for (const to of [{}, undefined]) {
      await c.reschedule(later, { delay: "30d" });
      await c.reschedule(later, to);
      assert.equal(await later.state(), "pending");
    }
  }
});

it("gives the copy of a callback its batch in the test client too", async () => {
  const c = new TestClient();
  const callback = task("callback", (_: undefined, t) => t.callbackOf);
  const { id: batchId } = await c.batches.create({ onComplete: callback.of() });
  const first = (await c.batches.close(batchId)).onComplete?.taskId ?? "";
  await c.run(callback);
  const [copy] = await c.retry(first, { unfinishedOnly: false });
  await c.run(callback);
  assert.equal(await c.result(copy?.newId ?? ""), batchId);
});
