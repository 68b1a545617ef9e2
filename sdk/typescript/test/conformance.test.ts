// Plays sdk/conformance/scenarios.json; its README says what the words mean.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, it } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import {
  type Backoff,
  type Client,
  Permanent,
  type Receipt,
  RowlockError,
  type RunningTask,
  Snooze,
  type State,
  Stopped,
  type TaskEvent,
  type TaskInfo,
  type TaskOptions,
  task,
  type Worker,
  type WorkflowInfo,
} from "@rowlock/sdk";
import { runTask, TestClient } from "@rowlock/sdk/testing";
import { type Server, serverForFile } from "./server.ts";

const { server, client } = await serverForFile();

type Json = null | boolean | number | string | Json[] | { [key: string]: Json };
type Words = Record<string, Json>;
interface Scenario {
  name: string;
  kills?: boolean;
  attempts?: boolean;
  concurrency?: number;
  not_on?: Record<string, string>;
  handlers: Record<string, Words[]>;
  steps: Words[];
}

const file = new URL("../../conformance/scenarios.json", import.meta.url);
const { scenarios } = JSON.parse(readFileSync(file, "utf8")) as { scenarios: Scenario[] };

describe("conformance", { timeout: 300_000 }, () => {
  describe("side by side", { concurrency: 8 }, () => {
    for (const [i, s] of scenarios.entries())
      if (!s.kills) it(s.name, { timeout: 60_000 }, () => new Player(s, i, client, server).play());
  });
  describe("one by one", () => {
    for (const [i, s] of scenarios.entries())
      if (s.kills) it(s.name, { timeout: 60_000 }, () => new Player(s, i, client, server).play());
  });
});

describe("conformance of TestClient", { concurrency: 8 }, () => {
  for (const [i, s] of scenarios.entries())
    if (!s.kills && !s.not_on?.["typescript-double"])
      it(s.name, { timeout: 60_000 }, () => new Player(s, i, new TestClient()).play());
});

describe("conformance of runTask", () => {
  for (const [i, s] of scenarios.entries())
    if (s.attempts) it(s.name, () => new Player(s, i, new TestClient()).playAttempts());
});

/** Makes a call that must fail if `error` is set. */
async function expect<T>(error: string | undefined, call: Promise<T>): Promise<T | undefined> {
  if (error === undefined) return call;
  await assert.rejects(call, { code: error });
  return undefined;
}

/** take removes the words of an object that are known, and leaves the rest to be refused by `nothing`. */
function take<T>(words: Words, name: string): T | undefined {
  const value = words[name];
  delete words[name];
  return value as T | undefined;
}

function nothing(words: Words, where: string): void {
  assert.deepEqual(words, {}, `the runner doesn't know these words of ${where}`);
}

/** until asks again and again until something is so. */
async function until<T>(ask: () => T | undefined | Promise<T | undefined>): Promise<T> {
  for (;;) {
    const got = await ask();
    if (got !== undefined) return got;
    await pause(20);
  }
}

class Player {
  readonly queue: string;
  readonly runs = new Map<string, number>();
  readonly stops: { kind: string; why: string }[] = [];
  readonly open = new Map<string, { promise: Promise<void>; go: () => void }>();
  readonly ids = new Map<string, string>();
  readonly watches = new Map<string, { events: TaskEvent[]; stop: AbortController }>();
  readonly receipts = new Map<string, Receipt>();
  readonly order: string[] = [];
  worker: { value: Pick<Worker, "stop">; end: Promise<unknown> } | undefined;
  readonly scenario: Scenario;
  readonly client: Client;
  readonly server: Server | undefined;

  constructor(scenario: Scenario, index: number, client: Client, server?: Server) {
    this.scenario = scenario;
    this.client = client;
    this.server = server;
    this.queue = `conformance-${index}`;
  }

  async play(): Promise<void> {
    await this.startWorker();
    try {
      for (const step of structuredClone(this.scenario.steps)) {
        const names = Object.keys(step);
        assert.equal(names.length, 1, `a step has one word, not ${names}`);
        const name = names[0] as string;
        const run = (this as unknown as Record<string, ((w: unknown) => Promise<void>) | undefined>)[`on_${name}`];
        assert.ok(run, `the runner doesn't know the step ${name}`);
        const words = step[name];
        await run.call(this, words);
        if (typeof words === "object") nothing(words as Words, name);
      }
      await this.background;
    } finally {
      for (const w of this.watches.values()) w.stop.abort();
      for (const gate of this.open.values()) gate.go();
      await this.stopWorker();
    }
  }

  /** Plays a scenario of one task with `runTask`, which makes one attempt, and retries as a server would. */
  async playAttempts(): Promise<void> {
    const [{ enqueue }, { wait }] = structuredClone(this.scenario.steps) as [{ enqueue: Words }, { wait: Words }];
    const kind = enqueue.kind as string;
    const got = { state: "", reason: "", result: undefined as unknown, attempt: 0, retryCount: 0 };
    const errors: { message: string }[] = [];
    let maxAttempts = 0;
    const type = task(kind, this.options(enqueue), (payload: unknown, t: RunningTask) => {
      maxAttempts = t.maxAttempts;
      return this.handle(kind, this.scenario.handlers[kind] ?? [], payload, t);
    });
    while (!got.state) {
      const { outcome, result, error } = await runTask(type, enqueue.payload, { attempt: ++got.attempt });
      if (error) got.retryCount = errors.push(error as Error);
      if (outcome === "completed") Object.assign(got, { state: outcome, result });
      else if (outcome === "permanent") Object.assign(got, { state: "dead_letter", reason: "failed" });
      else if (outcome === "snoozed") got.attempt--;
      else if (errors.length >= maxAttempts) Object.assign(got, { state: "dead_letter", reason: "attempts_exhausted" });
    }
    this.check(wait, { ...got, errors } as TaskInfo);
  }

  async startWorker(): Promise<void> {
    const handlers = Object.entries(this.scenario.handlers).map(([kind, entries]) =>
      task(kind, (payload: unknown, t: RunningTask) => this.handle(kind, entries, payload, t)),
    );
    if (handlers.length === 0) return;
    if (this.client instanceof TestClient) {
      const [client, stop] = [this.client, new AbortController()];
      const work = async (): Promise<void> => {
        for (await pause(5); !stop.signal.aborted; await pause(5)) await client.run(handlers);
      };
      // Two loops, so that one can run tasks while the other's handler holds.
      const end = Promise.all(this.scenario.concurrency === 1 ? [work()] : [work(), work()]);
      this.worker = { value: { stop: async () => stop.abort() }, end };
      return;
    }
    const concurrency = this.scenario.concurrency ?? 4;
    const value = this.client.worker(handlers, { queues: this.queue, concurrency, gracePeriod: 0, stopOn: [] });
    this.worker = { value, end: value.run() };
    await value.ready;
  }

  async stopWorker(): Promise<void> {
    await this.worker?.value.stop();
    await this.worker?.end;
    this.worker = undefined;
  }

  /** gate is what the runs of a kind that hold wait for. */
  gate(kind: string): { promise: Promise<void>; go: () => void } {
    let gate = this.open.get(kind);
    if (!gate) {
      let go = (): void => {};
      gate = {
        promise: new Promise((resolve) => {
          go = resolve;
        }),
        go: () => go(),
      };
      this.open.set(kind, gate);
    }
    return gate;
  }

  async handle(kind: string, entries: Words[], payload: unknown, t: RunningTask): Promise<unknown> {
    const run = this.runs.get(kind) ?? 0;
    this.runs.set(kind, run + 1);
    this.order.push(kind);
    const entry = structuredClone(entries[Math.min(run, entries.length - 1)]) as Words;
    const progress = take<[number, string]>(entry, "progress");
    if (progress) t.progress(...progress);
    if (take(entry, "hold")) await this.gate(kind).promise;
    const [word] = Object.keys(entry);
    const value = take<Json>(entry, word ?? "");
    nothing(entry, `the handler of ${kind}`);
    switch (word) {
      case "complete":
        return value === null ? undefined : value;
      case "echo":
        return payload;
      case "unstorable":
        return value === "large" ? "x".repeat(1 << 20) : () => {};
      case "tell": {
        const told = t as unknown as Record<string, unknown>;
        return Object.fromEntries(
          (value as string[]).map((f) => [f, told[f.replace(/_([a-z])/g, (_, c: string) => c.toUpperCase())]]),
        );
      }
      case "parents":
        return t.parents.map(({ state, result }) => ({ state, result }));
      case "fail":
        throw new Error(value as string);
      case "permanent":
        throw new Permanent(value as string);
      case "snooze":
        throw new Snooze((value as number) * 1000);
      case "crash":
        throw new RangeError(value as string);
      case "block": {
        await new Promise((resolve) => t.signal.addEventListener("abort", resolve));
        assert.ok(t.signal.reason instanceof Stopped);
        this.stops.push({ kind, why: t.signal.reason.why });
        throw t.signal.reason;
      }
      default:
        throw new Error(`the runner doesn't know the outcome ${word}`);
    }
  }

  id(name: string): string {
    const id = this.ids.get(name);
    assert.ok(id, `nothing is called ${name}`);
    return id;
  }

  options(w: Words): TaskOptions & { requestId?: string } {
    const backoff = take<{ delays: number[] }>(w, "backoff");
    const batch = take<string>(w, "batch");
    const inSeconds = (name: string): number | undefined => {
      const s = take<number>(w, name);
      return s === undefined ? undefined : s * 1000;
    };
    const ids = (name: string): string[] | undefined => take<string[]>(w, name)?.map((task) => this.id(task));
    const runAt = take<string>(w, "run_at");
    const isDebounced = w.unique_mode === "debounce" && take(w, "unique_mode");
    const o: Record<string, unknown> = {
      debounce: isDebounced
        ? { key: take(w, "unique"), delay: inSeconds("delay"), limit: inSeconds("debounce_limit") }
        : undefined,
      runAt: runAt && new Date(runAt),
      ttl: inSeconds("ttl"),
      giveUpAfter: inSeconds("give_up_after"),
      uniqueFor: inSeconds("unique_for"),
      maxWorkerDeaths: take(w, "max_worker_deaths"),
      singleton: take(w, "singleton"),
      ordered: take(w, "ordered"),
      sticky: take(w, "sticky"),
      require: take(w, "require"),
      dependsOnFailure: ids("depends_on_failure"),
      dependsOnEnd: ids("depends_on_end"),
      queue: this.queue,
      priority: take(w, "priority"),
      delay: inSeconds("delay"),
      timeout: inSeconds("timeout"),
      maxAttempts: take(w, "max_attempts"),
      backoff: backoff && ({ delays: backoff.delays.map((s) => s * 1000) } satisfies Backoff),
      unique: take(w, "unique"),
      uniqueMode: take(w, "unique_mode"),
      fairKey: take(w, "fair_key"),
      labels: take(w, "labels"),
      traceContext: take(w, "trace_context"),
      dependsOn: ids("depends_on"),
      after: take(w, "after"),
      afterFailure: take(w, "after_failure"),
      cancelOnParentFailure: take(w, "cancel_on_parent_failure"),
      inBatch: batch === undefined ? undefined : this.id(batch),
      requestId: take(w, "request_id"),
    };
    return Object.fromEntries(Object.entries(o).filter(([, v]) => v !== undefined));
  }

  async on_enqueue(w: Words): Promise<void> {
    const [as, error, message, existing] = ["as", "error", "message", "existing"].map((name) => take<string>(w, name));
    const kind = take<string>(w, "kind") as string;
    const payload = take<Json>(w, "payload");
    let receipt: Receipt;
    try {
      const [mailbox, options] = [take<string>(w, "send"), this.options(w)];
      const sent = mailbox && (await this.client.send(task<unknown>(kind).of(payload, options), mailbox));
      receipt = sent ? { id: sent.id, existing: !sent.started } : await this.client.enqueue(kind, payload, options);
    } catch (e) {
      assert.ok(RowlockError.is(e) && e.code === error, `${e}, want ${error}`);
      if (message) assert.match(e.message, new RegExp(message));
      if (existing) assert.equal(e.existingId, this.id(existing));
      return;
    }
    assert.equal(error, undefined, "the call succeeded");
    assert.deepEqual(receipt.existing && receipt.id, existing !== undefined && this.id(existing));
    if (as) this.ids.set(as, receipt.id);
    if (as) this.receipts.set(as, receipt);
  }

  async on_wait(w: Words): Promise<void> {
    this.check(w, await this.client.wait(this.id(take(w, "task") ?? "")));
  }

  async on_get(w: Words): Promise<void> {
    this.check(w, await this.client.get(this.id(take(w, "task") ?? "")));
  }

  async on_result(w: Words): Promise<void> {
    const receipt = this.receipts.get(take(w, "task") ?? "") as Receipt;
    assert.deepEqual(await expect(take(w, "error"), this.client.result(receipt)), take(w, "value"));
  }

  async on_order(w: Words): Promise<void> {
    const kinds = take<string[]>(w, "kinds") ?? [];
    assert.deepEqual(await until(() => (this.order.length >= kinds.length ? this.order : undefined)), kinds);
  }

  async on_elapse(w: Words): Promise<void> {
    const ms = (take<number>(w, "seconds") ?? 0) * 1000;
    if (this.client instanceof TestClient) this.client.advance(ms);
    await pause(this.server ? ms : 20); // fixed wait: a window passes, or a worker has the chance to run a task too early
  }

  async on_members(w: Words): Promise<void> {
    const { total, cancelled } = await this.client.batches.get(this.id(take(w, "batch") ?? ""));
    assert.deepEqual([total, cancelled], [take(w, "total"), take(w, "cancelled")]);
  }

  check(w: Words, t: TaskInfo): void {
    const want = (name: string, got: unknown): void => {
      if (name in w) assert.deepEqual(got ?? null, take<Json>(w, name), name);
    };
    for (const name of ["kind", "payload", "labels"] as const) want(name, t[name]);
    want("state", t.state);
    want("result", t.resultDropped ? undefined : t.result);
    want("attempt", t.attempt);
    want("retry_count", t.retryCount);
    want("reason", t.reason);
    const error = take<string>(w, "error");
    if (error) assert.ok(t.errors.at(-1)?.message?.includes(error), `${JSON.stringify(t.errors)} lacks ${error}`);
  }

  async on_reach(w: Words): Promise<void> {
    const [id, state] = [this.id(take(w, "task") ?? ""), take<State>(w, "state")];
    await until(async () => ((await this.client.get(id)).state === state ? true : undefined));
  }

  async on_progress(w: Words): Promise<void> {
    const [id, percent, message] = [this.id(take(w, "task") ?? ""), take(w, "percent"), take(w, "message")];
    await until(async () => {
      const { progress } = await this.client.get(id);
      return progress?.percent === percent && progress?.message === message ? true : undefined;
    });
  }

  async on_ran(w: Words): Promise<void> {
    const [kind, times] = [take<string>(w, "kind") ?? "", take<number>(w, "times") ?? 0];
    const count = await until(() => ((this.runs.get(kind) ?? 0) >= times ? (this.runs.get(kind) ?? 0) : undefined));
    assert.equal(count, times, `runs of ${kind}`);
  }

  async on_stopped(w: Words): Promise<void> {
    const kind = take<string>(w, "kind");
    assert.equal((await until(() => this.stops.find((s) => s.kind === kind))).why, take(w, "cause"));
  }

  async on_let_go(w: Words): Promise<void> {
    this.gate(take(w, "kind") ?? "").go();
  }

  async on_tasks(w: Words): Promise<void> {
    const ids = new Set<string>();
    for await (const t of this.client.list({ queue: this.queue })) ids.add(t.id);
    for await (const t of this.client.list({ queue: this.queue, states: ["completed", "cancelled"] })) ids.add(t.id);
    assert.equal(ids.size, take(w, "count"));
  }

  async on_same(w: Words): Promise<void> {
    assert.equal(new Set(take<string[]>(w, "tasks")?.map((name) => this.id(name))).size, 1);
  }

  async on_cancel(w: Words): Promise<void> {
    const [change] = await this.client.cancel([this.id(take(w, "task") ?? "")]);
    assert.equal(change?.error, undefined);
  }

  async on_retry(w: Words): Promise<void> {
    const [change] = await this.client.retry([this.id(take(w, "task") ?? "")]);
    assert.equal(change?.error, undefined);
  }

  async on_workflow(w: Words): Promise<void> {
    const as = take<string>(w, "as") as string;
    const tasks = (take<Words[]>(w, "tasks") ?? []).map((t) => {
      const [ref, kind, payload] = [take<string>(t, "ref"), take<string>(t, "kind"), take<Json>(t, "payload")];
      const added = task<unknown>(kind as string).of(payload, this.options(t));
      nothing(t, "a task of a workflow");
      return [ref, added] as const;
    });
    const name = take<string>(w, "name") ?? "";
    const receipt = await expect(take(w, "error"), this.client.workflows.enqueue(name, Object.fromEntries(tasks)));
    if (!receipt) return;
    this.ids.set(as, receipt.workflowId);
    for (const [ref, id] of Object.entries(receipt.taskIds)) this.ids.set(`${as}.${ref}`, id);
  }

  async on_workflow_state(w: Words): Promise<void> {
    const [id, state] = [this.id(take(w, "workflow") ?? ""), take<WorkflowInfo["state"]>(w, "state")];
    await until(async () => ((await this.client.workflows.get(id)).state === state ? true : undefined));
  }

  async on_batch(w: Words): Promise<void> {
    const as = take<string>(w, "as") as string;
    const callback = (name: string) => {
      const t = take<Words>(w, name);
      if (!t) return undefined;
      const [kind, payload] = [take<string>(t, "kind"), take<Json>(t, "payload")];
      const added = task<unknown>(kind as string).of(payload, this.options(t));
      nothing(t, name);
      return added;
    };
    const batch = await this.client.batches.create({
      name: take(w, "name"),
      onSuccess: callback("on_success"),
      onDeath: callback("on_death"),
      onComplete: callback("on_complete"),
    });
    this.ids.set(as, batch.id);
  }

  async on_close(w: Words): Promise<void> {
    const id = this.id(take(w, "batch") ?? "");
    await this.client.batches.close(id);
    assert.equal((await this.client.batches.wait(id)).completed, take(w, "completed"));
  }

  async on_callback(w: Words): Promise<void> {
    const [id, on, as] = [this.id(take(w, "batch") ?? ""), take<string>(w, "on"), take<string>(w, "as") as string];
    const name = { on_success: "onSuccess", on_death: "onDeath", on_complete: "onComplete" }[
      on as "on_success"
    ] as "onSuccess";
    this.ids.set(as, await until(async () => (await this.client.batches.get(id))[name]?.taskId));
  }

  async on_schedule(w: Words): Promise<void> {
    const [name, expression, kind] = [
      take<string>(w, "name") ?? "",
      take<string>(w, "expression") ?? "",
      take<string>(w, "kind") ?? "",
    ];
    await this.client.schedules.put(
      name,
      expression,
      task<unknown>(kind).of(take<Json>(w, "payload"), this.options(w)),
    );
  }

  async on_trigger(w: Words): Promise<void> {
    this.ids.set(
      take<string>(w, "as") as string,
      (await expect(take(w, "error"), this.client.schedules.trigger(take(w, "schedule") ?? ""))) ?? "",
    );
  }

  async on_unschedule(w: Words): Promise<void> {
    await this.client.schedules.delete(take(w, "name") ?? "");
  }

  async on_watch(w: Words): Promise<void> {
    const watch = { events: [] as TaskEvent[], stop: new AbortController() };
    this.watches.set(take<string>(w, "as") as string, watch);
    await new Promise<void>((resolve, reject) => {
      const read = async (): Promise<void> => {
        for await (const e of this.client.watch(
          { queue: this.queue, onPosition: () => resolve() },
          { signal: watch.stop.signal },
        )) {
          watch.events.push(e);
        }
      };
      read().catch(reject);
    });
  }

  async on_events(w: Words): Promise<void> {
    const watch = this.watches.get(take(w, "watch") ?? "");
    const [id, states] = [this.id(take(w, "task") ?? ""), take<string[]>(w, "states") ?? []];
    const seen = (): (string | undefined)[] =>
      (watch?.events ?? []).filter((e) => e.taskId === id).map((e) => e.toState);
    await until(() => (seen().length >= states.length ? true : undefined));
    assert.deepEqual(seen(), states);
  }

  async on_worker(what: string): Promise<void> {
    if (what === "stop") await this.stopWorker();
    else if (what === "start") await this.startWorker();
    else assert.fail(`the runner doesn't know the worker's ${what}`);
  }

  async on_server(what: string): Promise<void> {
    assert.ok(["kill", "start", "restart"].includes(what), `the runner doesn't know the server's ${what}`);
    assert.ok(this.server);
    if (what !== "start") await this.server.kill();
    if (what !== "kill") await this.server.start();
  }

  background: Promise<void> = Promise.resolve();

  async on_meanwhile(w: Words): Promise<void> {
    const [server, kind] = [take<string>(w, "server") as string, take<string>(w, "let_go")];
    this.background = (async () => {
      await this.on_server(server);
      if (kind) this.gate(kind).go();
    })();
  }

  async on_flood(w: Words): Promise<void> {
    const kind = take<string>(w, "kind") as string;
    const [tasks, callers, killAfter] = ["tasks", "callers", "kill_after"].map(
      (name) => take<number>(w, name) as number,
    ) as [number, number, number];
    let begun = 0;
    let acknowledged = 0;
    let restart: Promise<void> | undefined;
    const call = async (): Promise<void> => {
      while (begun < tasks) {
        await this.client.enqueue(kind, begun++, { queue: this.queue });
        if (++acknowledged === killAfter) restart = this.on_server("restart");
      }
    };
    await Promise.all(Array.from({ length: callers }, call));
    assert.ok(restart, "the server was never killed");
    await restart;
  }
}
