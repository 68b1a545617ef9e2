// Handlers that must behave the same in every execution mode. This is also the module of their sandbox.
import assert from "node:assert/strict";
import { appendFileSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { setImmediate as nextTurn, setTimeout as pause } from "node:timers/promises";
import {
  ChildFailed,
  handle,
  Permanent,
  type RunningTask,
  SignalTimeout,
  StepFailed,
  steps,
  TaskCancelled,
  task,
} from "@rowlock/sdk";
import { z } from "zod";

interface Scenario {
  /** `ran` notes a side effect, and returns its second argument. */
  handler(ran: <T = void>(tag: string, value?: T) => T, t: RunningTask): Promise<unknown>;
  /** Signals that are sent before the task starts, and once it waits for one. */
  early?: Record<string, unknown>;
  late?: Record<string, unknown>;
  /** Messages that are sent before the task starts, by mailbox. */
  messages?: Record<string, unknown[]>;
  /** The task is cancelled gracefully after this side effect. */
  cancelAfter?: string;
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
const block = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
const fail = (message: string): never => {
  throw new RangeError(message);
};
/** Returns a promise, and the function that resolves it. */
function gate(): [Promise<void>, () => void] {
  const { promise, resolve } = Promise.withResolvers<void>();
  return [promise, resolve];
}
/** Returns how often a scenario has noted a side effect. A sandbox does not keep its memory, so the log decides. */
function timesOf(t: RunningTask, tag: string): number {
  const { log } = JSON.parse(Buffer.from(t.bytes).toString());
  return readFileSync(log, "utf8").split(`${tag}\n`).length - 1;
}
const dataOf = (e: StepFailed): string =>
  JSON.stringify([e instanceof StepFailed, e.step, e.message, e.errorType, e.code, e.details, "cause" in e]);

class PaymentError extends Error {}

class Declined extends PaymentError {
  readonly code = "card_declined";
}

const ONCE = { maxAttempts: 1 };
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
  "run has the attempts of its task, and hides the errors before the last": {
    async handler(ran) {
      try {
        await steps.run("capture", () => fail(ran("capture", "no bank")));
      } finally {
        await steps.run("release", () => ran("release"));
      }
    },
    error: /no bank: step "capture" failed/,
    ran: ["capture", "capture", "capture", "release"],
  },
  "the failures of the task before its progress add no attempts to run": {
    async handler(ran, t) {
      if (t.attempt < 3) fail("early");
      await steps.run("a", () => {});
      await resume();
      await steps.run("b", () => fail(ran("b", "no")), { backoff: { delays: [2] } }).catch(() => {});
    },
    ran: ["b", "b", "b"],
    failures: 2,
  },
  "a failure of run is the same plain data in every attempt": {
    async handler(ran) {
      const declined = Object.assign(new Declined("declined"), { details: { retry: [false] } });
      const odd = Object.assign(new TypeError("odd"), { code: 402, details: new Map() });
      const calls = [
        () => steps.run("listed", () => Promise.reject(declined), { final: [PaymentError] }),
        () => steps.run("cause", () => Promise.reject(new Error("x", { cause: declined })), { final: [Declined] }),
        () => steps.run("permanent", () => Promise.reject(new Permanent(odd))),
        () => steps.run("slow", () => new Promise(() => {}), { timeout: 20, maxAttempts: 1 }),
      ];
      for (const call of calls) ran(await call().then(String, dataOf));
      await steps.wait("go");
    },
    late: { go: 1 },
    ran: Array(2)
      .fill([
        '[true,"listed","declined","Declined","card_declined",{"retry":[false]},false]',
        '[true,"cause","x","Error","",null,false]',
        '[true,"permanent","odd","TypeError","402",null,false]',
        '[true,"slow","step \\"slow\\" timed out after 0.02 s","StepTimeout","timeout",null,false]',
      ])
      .flat(),
  },
  "a large failure of run loses its details, and then the end of its message": {
    async handler() {
      const large = Object.assign(new Error("m".repeat(1e5)), { code: "large", details: "d".repeat(1e5) });
      const e = await steps.run("a", () => Promise.reject(large), { maxAttempts: 1 }).catch((e) => e);
      return [e.code, e.details, e.message.length > 1000];
    },
    result: ["large", null, true],
  },
  "run retries an abort that is not its own, and stops at its signal": {
    async handler(ran) {
      await steps.run("other", () => fail("no"), ONCE).catch(() => {});
      const stop = new AbortController();
      const work = (_?: unknown): void => {
        ran("work");
        AbortSignal.abort().throwIfAborted();
      };
      await steps.run("foreign", work, { maxAttempts: 2 }).catch(() => {});
      return steps.run("own", () => work(stop.abort()), { signal: stop.signal }).catch((e) => e.step);
    },
    result: "own",
    ran: ["work", "work", "work"],
  },
  "a replay has the winner of a race of steps, however deeply it is wrapped": {
    async handler(ran) {
      const [hasWinner, open] = gate();
      const wrap = async <T>(result: Promise<T>): Promise<T> => await result;
      const winners: string[] = [];
      for (const order of ["first", "last"]) {
        const slow = () => steps.run(`slow/${order}`, () => hasWinner.then(() => "slow"));
        const fast = () => wrap(wrap(wrap(steps.run(`fast/${order}`, () => "fast"))));
        winners.push(await Promise.any(order === "first" ? [fast(), slow()] : [slow(), fast()]));
      }
      open();
      ran(winners.join());
      await steps.wait("go");
    },
    late: { go: 1 },
    ran: ["fast,fast", "fast,fast"],
  },
  "timers, timeouts, races and retries end while a step runs": {
    async handler(ran) {
      const [isLate, open] = gate();
      const long = steps.run("long", () => isLate.then(() => "long"));
      let calls = 0;
      const others = async (): Promise<string> => {
        await steps.sleep("nap", 20);
        await steps.wait("never", 20).catch(() => {});
        await steps.run("flaky", () => assert.ok(++calls > 1));
        return (await steps.first("race", [steps.signal("no"), steps.timer("timer", 20)])).name;
      };
      ran(await Promise.race([long, others()]));
      open();
      await long;
      await steps.wait("go");
    },
    late: { go: 1 },
    ran: ["timer", "timer"],
  },
  "a timer that has expired precedes the result of a step": {
    async handler(ran) {
      const timer = await steps.timer("limit", 50);
      // The worker's own timer cannot fire, because the step blocks the thread.
      const winner = await Promise.race([timer.result().then(() => "timer"), steps.run("work", block)]);
      ran(String(winner));
      await steps.wait("go");
    },
    late: { go: 1 },
    ran: ["timer", "timer"],
  },
  "a timer precedes a step whose result arrives in the same response": {
    async handler(ran) {
      const timer = await steps.timer("limit", 50);
      // The worker's timer and the last pause are due together, so their writes share a request.
      const work = async () => {
        await pause(5);
        await nextTurn();
        const end = pause(80);
        block();
        await end;
      };
      ran(String(await Promise.race([timer.result().then(() => "timer"), steps.run("work", work)])));
      await steps.wait("go");
    },
    late: { go: 1 },
    ran: ["timer", "timer"],
  },
  "a replayed status is not progress, and does not move back": {
    async handler(ran) {
      const stage = await steps.checkpoint("stage", "new");
      await stage.save("charging");
      await steps.run("charge", () => {});
      await stage.save("shipping");
      fail(ran(stage.value, "no address"));
    },
    error: /no address/,
    ran: ["shipping", "shipping", "shipping"],
    failures: 3,
  },
  "a held status that differs is written before new work": {
    async handler(_ran, t) {
      const stage = await steps.checkpoint("stage", "new");
      if (t.attempt === 3) return stage.value;
      await stage.save(`attempt ${t.attempt}`);
      await steps.run(`work/${t.attempt}`, () => {});
      return fail("again");
    },
    result: "attempt 2",
    failures: 2,
  },
  "a graceful cancellation stops the running steps, but not the cleanup": {
    async handler(ran) {
      await steps.run("logo", () => fail("no logo"), { maxAttempts: 1 }).catch(() => {});
      const train = () => pause(600_000, ran("train"), { signal: steps.abortSignal() });
      const ends = await Promise.allSettled([steps.wait("never"), steps.run("a", train), steps.run("b", train)]);
      assert.ok(ends.every((end) => end.status === "rejected" && end.reason instanceof TaskCancelled));
      await steps.run("release", () => ran(`release ${steps.abortSignal().aborted}`));
    },
    cancelAfter: "train\ntrain",
    ran: ["train", "train", "release false"],
  },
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
      await steps.timer("it/poll", ran(`attempt ${t.attempt}`, 3_600_000));
      await cursor.save(0, { forget: "it/" });
      return fail("stuck");
    },
    error: /stuck/,
    ran: ["attempt 1", "attempt 2", "attempt 3"],
    failures: 3,
  },
  "a problem with the journal overrides the handler's error": {
    handler: () => steps.run("", () => {}).catch(() => fail("a retryable error")),
    error: /the step name "" is invalid/,
  },
  "a step's retries use no attempts of the task": {
    async handler(ran, t) {
      const ship = () => (ran("ship", timesOf(t, "ship")) < 3 ? fail("no carrier") : "shipped");
      return steps.run("ship", ship, { maxAttempts: 4, backoff: { initial: 2 } });
    },
    result: "shipped",
    ran: ["ship", "ship", "ship", "ship"],
    journal: ["step ship done"],
  },
  "a final failure is the same in every attempt": {
    async handler(ran, t) {
      try {
        await steps.run("ship", () => fail(ran("ship", "no carrier")), { maxAttempts: 2, backoff: { delays: [1] } });
      } catch (e) {
        if (e instanceof StepFailed) ran(`${e.step}: ${e.message}`);
        await steps.run("refund", () => ran("refund"));
        if (t.attempt === 1) fail("once");
        throw e;
      }
    },
    error: /no carrier: step "ship" failed/,
    ran: ["ship", "ship", "ship: no carrier", "refund", "ship: no carrier"],
    failures: 2,
    journal: ["step refund done", "step ship failed"],
  },
  "a permanent error ends a step's retries": {
    handler: (ran) =>
      steps.run("ship", () => Promise.reject(new Permanent(ran("ship", "refused"))), { maxAttempts: 9 }),
    error: /refused/,
    ran: ["ship"],
    journal: ["step ship failed"],
  },
  "a recorded step does not run again": {
    async handler(ran, t) {
      const key = await steps.run("a", (key) => ran("a", key));
      assert.deepEqual([key, steps.idempotencyKey("a")], [`${t.id}/a`, key]);
      await resume();
      await steps.run("b", () => ran("b"));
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
        values.push(await steps.run(name, () => ran(name, name)));
      }
      return t.attempt === 1 ? fail("deploy") : values;
    },
    result: ["b", "added", "a"],
    ran: ["a", "removed", "b", "added"],
    failures: 1,
  },
  "the first run and the replay return the same values": {
    async handler() {
      assert.deepEqual(await Promise.all(VALUES.map((v, i) => steps.run(`v${i}`, () => v))), VALUES);
      await resume();
    },
  },
  "a value that would change is refused": {
    handler: () => steps.run("map", () => ({ m: new Map() })),
    error: /m in the value of step "map" is an instance of Map/,
  },
  "values that do not fit in the lease are read": {
    async handler(ran) {
      const sizes: number[] = [];
      for (const name of ["a", "b", "c"]) sizes.push((await steps.run(name, () => ran(name, "x".repeat(1e6)))).length);
      await resume();
      return sizes;
    },
    result: [1e6, 1e6, 1e6],
    ran: ["a", "b", "c"],
  },
  "a value above the limit is refused": {
    handler: () => steps.run("large", () => "x".repeat(1 << 20)),
    error: /step "large" has \d+ bytes, but the limit is 1048576/,
  },
  "a name cannot be used twice": {
    async handler() {
      await steps.timer("row", 1);
      for (const _ of [1, 2]) await steps.run("row", () => {});
    },
    error: /step name "row" is used twice.*loop variable/,
  },
  "an invalid name is refused before the step runs": {
    handler: (ran) => steps.run("a\nb", () => ran("a")),
    error: /name "a\\nb" is invalid/,
  },
  "steps cannot be nested": {
    handler: () => steps.run("outer", () => pause(1).then(() => steps.sleep("inner", 1))),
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
        for (const name of ["a", "b"]) await steps.run(name, () => pause(30).then(() => ran(name)));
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
      "race race done",
      "signal go done",
      "signal no cancelled",
      "sleep late cancelled",
      "sleep resume done",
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
      const e = await steps.run("charge", () => fail("declined"), ONCE).catch((e) => e);
      ran(`${e instanceof StepFailed && e.errorType} ${e.message}`);
      await steps.wait("go");
    },
    late: { go: 1 },
    ran: ["RangeError declined", "RangeError declined"],
    journal: ["signal go done", "step charge failed"],
  },
  "a value that cannot be stored fails the attempt even if it is caught": {
    async handler(ran) {
      for (const name of ["a", "b"]) await steps.run(name, () => ran(name, new Map())).catch(() => {});
    },
    error: /the value of step "a"/,
    ran: ["a"],
    journal: ["step a failed"],
  },
  "a caught error is recorded when the handler completes": {
    handler: () => steps.run("a", () => fail("no"), ONCE).catch(() => {}),
    journal: ["step a failed"],
  },
  "branches see failures in their original order, and an aborted step does not run again": {
    async handler(ran) {
      const stop = new AbortController();
      const book = () => pause(60_000, ran("hotel"), { signal: steps.abortSignal() });
      const hotel = steps.run("hotel", book, { signal: stop.signal, maxAttempts: 3 });
      const flight = steps.run("flight", () => pause(20).then(() => fail("sold out")), ONCE);
      const e = await Promise.all([hotel, flight]).catch((e) => e);
      stop.abort();
      await hotel.catch(() => {});
      await steps.run("refund", () => ran("refund"));
      await resume();
      return e.message;
    },
    result: "sold out",
    ran: ["hotel", "refund"],
  },
  "a branch that stopped because of a failure stops again in the replay": {
    async handler(ran) {
      let hasFailed = false;
      const hotel = async (): Promise<void> => {
        await steps.run("quote", async () => {
          do await pause(100);
          while (!hasFailed); // the quote ends after the failure, however slowly that is recorded
        });
        if (!hasFailed) await steps.run("hotel", () => ran("hotel"));
      };
      const branches = [hotel(), steps.run("flight", () => fail("sold out"), ONCE)];
      await Promise.all(branches).catch(() => {
        hasFailed = true;
      });
      await Promise.allSettled(branches);
      await steps.run("refund", () => ran("refund"));
      await resume();
    },
    ran: ["refund"],
  },
  "steps that were aborted without a compensation are retried": {
    async handler(ran, t) {
      const stop = new AbortController();
      const book = () => pause(t.attempt === 1 ? 60_000 : 0, ran("hotel"), { signal: steps.abortSignal() });
      const branches = [
        steps.run("hotel", book, { signal: stop.signal, maxAttempts: 3 }),
        pause(50).then(() => (t.attempt === 1 ? fail("503") : undefined)),
      ];
      try {
        await Promise.all(branches);
      } finally {
        stop.abort();
        await Promise.allSettled(branches);
      }
    },
    ran: ["hotel", "hotel"],
    failures: 1,
  },
  "a wait does not starve a branch that runs outside steps": {
    async handler(ran) {
      const request = async (): Promise<void> => {
        await pause(30);
        await readFile(new URL(import.meta.url));
        await new Promise((resolve) => setTimeout(resolve, 300));
        await steps.run("request", () => ran("request"));
      };
      const background = request();
      await steps.wait("webhook");
      ran("received");
      await background;
    },
    late: { webhook: 1 },
    ran: ["request", "received"],
  },
  "an uncaught error is not lost to a suspension": {
    async handler(ran, t) {
      const request = () => steps.run("request", () => ran("request")).then(() => t.attempt > 1 || fail("503"));
      try {
        await Promise.all([steps.wait("webhook"), request()]);
      } finally {
        await pause(30);
      }
    },
    late: { webhook: 1 },
    ran: ["request"],
    failures: 1,
  },
  "a sleep can end in the past, and a recorded one ignores its argument": {
    async handler(ran) {
      await steps.sleep("negative", -5);
      await steps.sleepUntil("past", new Date(0));
      const isFirst = await steps.checkpoint("first", true);
      const end = isFirst.value ? new Date(Date.now() + 200) : new Date(Number.NaN);
      await isFirst.save(false);
      await (await steps.timer("date", end)).result();
      ran("done");
    },
    ran: ["done"],
  },
  "a step is abandoned at its timeout": {
    async handler(ran) {
      const hang = () => new Promise(() => steps.abortSignal().addEventListener("abort", () => ran("aborted")));
      const e = await steps.run("hang", hang, { timeout: 20, ...ONCE }).catch((e) => e);
      await resume();
      return e instanceof StepFailed && e.code === "timeout" && e.step;
    },
    result: "hang",
    ran: ["aborted"],
  },
  "a loser does not win the next race": {
    async handler() {
      const cancel = await steps.signal("cancel");
      const winners: string[] = [];
      for (const i of [1, 2]) winners.push((await steps.first(`race/${i}`, [cancel, steps.timer(`t/${i}`, 1)])).name);
      assert.deepEqual(winners, ["t/1", "t/2"]);
      await steps.first("last", [cancel]);
    },
    error: /first\("last"\) has only cancelled handles.*keep/,
  },
  "messages are received once and in order, with a new key in each iteration": {
    async handler(ran, t) {
      const n = await steps.checkpoint("n", 0);
      while (n.value < 2) {
        const item = await steps.receive("turn/item", "items");
        await steps.message("turn/unread", "items");
        await steps.run("turn/add", (key) => ran(`${item} ${key.replace(t.id, "ID")}`));
        await resume("turn/pause");
        await n.save(n.value + 1, { forget: "turn/" });
      }
      return steps.receive("last", "items");
    },
    messages: { items: ["a", "b", "c"] },
    result: "c",
    ran: ["a ID/turn/add", "b ID.1/turn/add"],
  },
  "progress restarts the count of attempts": {
    async handler(_ran, t) {
      for (let i = 1; i <= 5; i++) await steps.run(`call/${i}`, () => {}).then(() => t.attempt !== i || fail("429"));
    },
    failures: 5,
  },
  "a failure lets concurrent steps finish": {
    handler: (ran, t) =>
      Promise.all([
        steps.run("slow", () => pause(30).then(() => ran("slow", 1))),
        pause(10).then(() => (t.attempt === 1 ? fail("no") : 2)),
      ]),
    result: [1, 2],
    ran: ["slow"],
    failures: 1,
  },
  "a checkpoint survives a failure, and forgets a loop's entries": {
    async handler(ran, t) {
      const cursor = await steps.checkpoint("loop/cursor", 0);
      while (cursor.value < 4) {
        await steps.run("loop/work", () => ran(`row ${cursor.value}`));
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
