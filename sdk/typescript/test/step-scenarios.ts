// Handlers that must behave the same in every execution mode. This is also the module of their sandbox.
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { ChildFailed, handle, Permanent, type RunningTask, SignalTimeout, StepFailed, steps, task } from "@rowlock/sdk";
import { z } from "zod";

interface Scenario {
  /** `ran` notes a side effect, and returns its second argument. */
  handler(ran: <T = void>(tag: string, value?: T) => T, t: RunningTask): Promise<unknown>;
  /** Signals that are sent before the task starts, and once it waits for one. */
  early?: Record<string, unknown>;
  late?: Record<string, unknown>;
  /** Either the result, or the error of the dead letter. */
  result?: unknown;
  error?: RegExp;
  ran?: string[];
  /** The number of failed attempts. Default: 0, or 1 with an error. */
  failures?: number;
  /** The entries at the end, as "kind name state". */
  journal?: string[];
}

type Payload = { scenario: string; log: string } | { child: "echo" | "fail" | "hang"; value?: unknown };

export const type = task<Payload, unknown>("scenario", { backoff: { delays: [1] }, maxAttempts: 3 });

const echo = (name: string, value: unknown) => steps.spawn(name, type, { child: "echo", value });
const resume = (name = "resume") => steps.sleep(name, 1);
const fail = (message: string): never => {
  throw new RangeError(message);
};
const VALUES = [
  undefined,
  null,
  "",
  "7",
  -0,
  2n ** 70n,
  new Date(0),
  Buffer.from("7"),
  new Uint8Array(),
  { at: [new Date(1)], n: 1n, bytes: Buffer.of(1) },
  { "rowlock.types": { date: [[]] }, value: "2026-01-01T00:00:00Z" },
];

export const scenarios: Record<string, Scenario> = {
  "a loop that forgets its iterations outlives maxAttempts": {
    async handler(_ran, t) {
      const cursor = await steps.checkpoint("cursor", 0);
      while (cursor.value < 4) {
        // The journal decides, because a sandbox does not keep its memory.
        const polled = await steps.checkpoint("it/polled", false);
        if (!polled.value) await polled.save(true).then(() => fail("no response"));
        await cursor.save(cursor.value + 1, { forget: "it/" });
      }
      return t.attempt;
    },
    result: 2,
    failures: 4,
  },
  "a loop that fails at the same cursor uses up its attempts": {
    async handler(ran, t) {
      const cursor = await steps.checkpoint("cursor", 0);
      const runs = await steps.checkpoint("runs", 0);
      if (runs.value === 6) return "the loop does not end";
      await runs.save(runs.value + 1);
      await steps.step("it/poll", () => ran(`attempt ${t.attempt}`));
      await cursor.save(0, { forget: "it/" });
      return fail("stuck");
    },
    error: /stuck/,
    ran: ["attempt 1", "attempt 2", "attempt 3"],
    failures: 3,
  },
  "a problem with the journal overrides the handler's error": {
    handler: () => steps.step("", () => {}).catch(() => fail("a retryable error")),
    error: /the step name "" is invalid/,
  },
  "a step's retries use no attempts of the task": {
    async handler(ran) {
      const resumes = await steps.checkpoint("resumes", 0);
      await resumes.save(resumes.value + 1);
      const ship = () => (ran("ship", resumes.value) < 4 ? fail("no carrier") : "shipped");
      return steps.step("ship", ship, { maxAttempts: 4, backoff: { initial: 2 } });
    },
    result: "shipped",
    ran: ["ship", "ship", "ship", "ship"],
    journal: ["checkpoint resumes done", "step ship done"],
  },
  "a final failure is the same in every attempt": {
    async handler(ran, t) {
      try {
        await steps.step("ship", () => fail(ran("ship", "no carrier")), { maxAttempts: 2, backoff: { delays: [1] } });
      } catch (e) {
        if (e instanceof StepFailed) ran(`${e.step}: ${e.message}`);
        await steps.step("refund", () => (ran("refund", t.attempt) === 1 ? fail("no bank") : undefined));
        throw e;
      }
    },
    error: /no carrier: step "ship" is not retried/,
    ran: ["ship", "ship", "ship: no carrier", "refund", "ship: no carrier", "refund"],
    failures: 2,
    journal: ["step refund done", "step ship failed"],
  },
  "a permanent error ends a step's retries": {
    handler: (ran) =>
      steps.step("ship", () => Promise.reject(new Permanent(ran("ship", "refused"))), { maxAttempts: 9 }),
    error: /refused/,
    ran: ["ship"],
    journal: ["step ship failed"],
  },
  "a backoff without maxAttempts is refused": {
    handler: () => steps.step("ship", () => {}, { backoff: { initial: 1 } }).catch(() => {}),
    error: /retries require maxAttempts/,
  },
  "a recorded step does not run again": {
    async handler(ran, t) {
      const key = await steps.step("a", (key) => ran("a", key));
      assert.deepEqual([key, steps.idempotencyKey("a")], [`${t.id}/a`, key]);
      await resume();
      await steps.step("b", () => ran("b"));
      if (t.attempt === 1) fail("once");
      return t.attempt;
    },
    result: 2,
    ran: ["a", "b"],
    failures: 1,
  },
  "changed code finds steps by name": {
    async handler(ran, t) {
      const values: string[] = [];
      for (const name of t.attempt === 1 ? ["a", "removed", "b"] : ["b", "added", "a"]) {
        values.push(await steps.step(name, () => ran(name, name)));
      }
      return t.attempt === 1 ? fail("deploy") : values;
    },
    result: ["b", "added", "a"],
    ran: ["a", "removed", "b", "added"],
    failures: 1,
  },
  "the first run and the replay return the same values": {
    async handler() {
      assert.deepEqual(await Promise.all(VALUES.map((v, i) => steps.step(`v${i}`, () => v))), VALUES);
      await resume();
    },
  },
  "a value that would change is refused": {
    handler: () => steps.step("map", () => ({ m: new Map() })),
    error: /m in the value of step "map" is an instance of Map/,
  },
  "values that do not fit in the lease are read": {
    async handler(ran) {
      const sizes: number[] = [];
      for (const name of ["a", "b", "c"]) sizes.push((await steps.step(name, () => ran(name, "x".repeat(1e6)))).length);
      await resume();
      return sizes;
    },
    result: [1e6, 1e6, 1e6],
    ran: ["a", "b", "c"],
  },
  "a value above the limit is refused": {
    handler: () => steps.step("large", () => "x".repeat(1 << 20)),
    error: /step "large" has \d+ bytes, but the limit is 1048576/,
  },
  "a name cannot be used twice": {
    async handler() {
      await steps.timer("row", 1);
      for (const _ of [1, 2]) await steps.step("row", () => {});
    },
    error: /step name "row" is used twice.*loop variable/,
  },
  "an invalid name is refused before the step runs": {
    handler: (ran) => steps.step("a\nb", () => ran("a")),
    error: /name "a\\nb" is invalid/,
  },
  "steps cannot be nested": {
    handler: () => steps.step("outer", () => pause(1).then(() => steps.sleep("inner", 1))),
    error: /step "outer" uses the journal/,
  },
  "an early signal is kept, and an empty one is not a timeout": {
    handler: async () => [await steps.wait("go", 0), typeof (await steps.wait("empty", "1h"))],
    early: { go: { ok: true }, empty: undefined },
    result: [{ ok: true }, "undefined"],
  },
  "a signal resumes the task, and its schema restores dates": {
    handler: async () => (await steps.wait("go", { schema: z.object({ at: z.date() }) })).at.getTime(),
    late: { go: { at: new Date(7) } },
    result: 7,
  },
  "a timeout is recorded": {
    async handler() {
      const e = await steps.wait("go", 1).catch((e) => e);
      await resume();
      return e instanceof SignalTimeout && e.signal;
    },
    result: "go",
    journal: ["signal go timed_out", "sleep resume done"],
  },
  "an escaped timeout is permanent": { handler: () => steps.wait("go", 0), error: /"go" did not arrive in time/ },
  "a catch-all cannot swallow the suspension": {
    async handler(ran) {
      try {
        return await steps.wait("go");
      } catch {
        return ran("caught");
      } finally {
        ran("finally");
      }
    },
    late: { go: 1 },
    result: 1,
    ran: ["finally"],
  },
  "running steps are recorded before the suspension": {
    async handler(ran) {
      const slow = async (): Promise<void> => {
        for (const name of ["a", "b"]) await steps.step(name, () => pause(30).then(() => ran(name)));
      };
      return (await Promise.all([steps.wait("go"), slow()]))[0];
    },
    late: { go: 1 },
    result: 1,
    ran: ["a", "b"],
  },
  "the first branch that can continue resumes the task": {
    handler: () => Promise.race([steps.all([steps.signal("x"), steps.signal("y")]), resume().then(() => "slept")]),
    result: "slept",
  },
  "first records the winner and cancels the losers": {
    async handler() {
      const hang = steps.spawn("hang", type, { child: "hang" });
      const winner = await steps.first("race", [
        steps.timer("late", "1h"),
        steps.signal("no"),
        hang,
        steps.signal("go"),
      ]);
      await resume();
      return [winner.name, await winner.result(), await (await hang).result().catch((e) => e instanceof ChildFailed)];
    },
    late: { go: 1 },
    result: ["go", 1, true],
    journal: [
      "child hang cancelled",
      "signal go done",
      "signal no cancelled",
      "sleep late cancelled",
      "sleep resume done",
      "step race done",
    ],
  },
  "first keeps its winner when a kept loser becomes ready": {
    async handler() {
      const timer = await steps.timer("timer", 30);
      const winner = await steps.first("race", [timer, steps.signal("go")], { keep: true });
      await timer.result();
      return winner.name;
    },
    early: { go: 1 },
    result: "go",
  },
  "children return their results in order, from their parent's queue": {
    handler: () =>
      steps.all([echo("a", new Date(0)), echo("b", "x".repeat(300_000)), echo("c", 3)]).then((r) => r.map(sizeOf)),
    result: [4, 300_000, 3],
  },
  "all waits for every child and throws the first failure": {
    async handler() {
      const good = await echo("good", 1);
      const bad = await steps.spawn("bad", type.of({ child: "fail" }));
      const e = await steps.all([good, bad]).catch((e) => e);
      assert.ok(e instanceof ChildFailed && e.id === bad.id);
      assert.match(e.error, /no such page/);
      assert.equal(await good.result(), 1);
      throw e;
    },
    error: /^child "bad" \(task \w+\) did not complete: .*no such page/,
  },
  "a caught error is recorded and replayed": {
    async handler(ran) {
      const e = await steps.step("charge", () => fail("declined")).catch((e) => e);
      ran(`${e instanceof StepFailed ? e.step : e.name} ${e.message}`);
      await steps.wait("go");
    },
    late: { go: 1 },
    ran: ["RangeError declined", "charge declined"],
    journal: ["signal go done", "step charge failed"],
  },
  "a value that cannot be stored fails the attempt even if it is caught": {
    async handler(ran) {
      for (const name of ["a", "b"]) await steps.step(name, () => ran(name, new Map())).catch(() => {});
    },
    error: /the value of step "a"/,
    ran: ["a"],
    journal: [],
  },
  "a caught error is recorded when the handler completes": {
    handler: () => steps.step("a", () => fail("no")).catch(() => {}),
    journal: ["step a failed"],
  },
  "an error that escapes is not kept, even after a cleanup": {
    async handler(ran, t) {
      try {
        return await steps.step("a", () => (ran("a", t.attempt) === 1 ? fail("no") : "ok"));
      } catch (cause) {
        await resume("cleanup");
        throw new Error("wrapped", { cause: new AggregateError([cause]) });
      }
    },
    result: "ok",
    ran: ["a", "a"],
    failures: 1,
  },
  "a failed step can be tried again in the same attempt": {
    async handler(ran) {
      await steps.step("a", () => fail("first")).catch(() => {});
      await steps.step("a", () => fail("second")).catch(() => {});
      await steps.step("between", () => {});
      return steps.step("a", () => ran("a", "third"));
    },
    result: "third",
    ran: ["a"],
    journal: ["step a done", "step between done"],
  },
  "a failure lets concurrent steps finish": {
    handler: (ran, t) =>
      Promise.all([
        steps.step("slow", () => pause(30).then(() => ran("slow", 1))),
        steps.step("flaky", () => (t.attempt === 1 ? fail("no") : 2)),
      ]),
    result: [1, 2],
    ran: ["slow"],
    failures: 1,
  },
  "a checkpoint survives a failure, and forgets a loop's entries": {
    async handler(ran, t) {
      const cursor = await steps.checkpoint("loop/cursor", 0);
      while (cursor.value < 4) {
        await steps.step("loop/work", () => ran(`row ${cursor.value}`));
        if (cursor.value === 2 && t.attempt === 1) fail("once");
        await resume("loop/pause");
        await cursor.save(cursor.value + 1, { forget: "loop/" });
      }
      return steps.wait("loop/early");
    },
    early: { "loop/early": "kept" },
    result: "kept",
    ran: ["row 0", "row 1", "row 2", "row 3"],
    failures: 1,
    journal: ["checkpoint loop/cursor done", "signal loop/early done"],
  },
};

function sizeOf(value: unknown): unknown {
  return typeof value === "string" ? value.length : value;
}

export default handle(type, (payload, t) => {
  if ("scenario" in payload) {
    const ran = <T>(tag: string, value?: T): T => {
      appendFileSync(payload.log, `${tag}\n`);
      return value as T;
    };
    return scenarios[payload.scenario]?.handler(ran, t);
  }
  if (payload.child === "fail") throw new Permanent("no such page");
  if (payload.child === "hang") return steps.wait("never");
  return payload.value instanceof Date ? "date" : payload.value;
});
