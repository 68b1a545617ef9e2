// Interprets the handlers of sdk/conformance/steps.
import { randomBytes } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import {
  type Checkpoint,
  ChildFailed,
  type Handle,
  Permanent,
  SignalTimeout,
  StepFailed,
  type StepHandle,
  StepTimeout,
  steps,
  TaskCancelled,
  task,
} from "@rowlock/sdk";

interface Op {
  op: string;
  name?: string;
  calls?: string[];
  after?: string;
  ms?: number;
  size?: number;
  attempts?: number;
  backoff?: number;
  key_name?: string;
  final?: boolean;
  limit?: number;
  value?: unknown;
  timeout?: number;
  until?: "date" | "difference";
  mailbox?: string;
  of?: string[];
  keep?: boolean;
  then?: Record<string, Op[]>;
  times?: number;
  do?: Op[];
  catch?: string[];
  handle?: Op[];
  rethrow?: boolean;
  finally?: Op[];
  fail_fast?: boolean;
  branches?: Op[][];
}

export interface Job {
  ledger: string;
  task: string;
  suffix: string;
  started: number;
  do: Op[];
}

/** Where an op runs. `signal` is aborted when another branch fails fast. */
interface Scope extends Job {
  actor: string;
  handles: Map<string, Handle | StepHandle>;
  statuses: Map<string, Promise<Checkpoint<unknown>>>;
  signal?: AbortSignal | undefined;
}

export const backoff = { delays: [20] };

class ProviderError extends Error {
  readonly code: string;

  constructor(code: string) {
    super(`the provider says ${code}`);
    this.code = code;
  }
}

function codeOf(error: unknown): string {
  if (error instanceof StepFailed && error.errorType)
    return error.errorType === "AbortError" || error.errorType === "DOMException" ? "other" : error.code;
  for (let e = error; e instanceof Error && e.name !== "AbortError"; e = e.cause) {
    if (e instanceof TaskCancelled) return "cancelled";
    if (e instanceof ProviderError) return e.code;
    if (e instanceof StepTimeout || e instanceof SignalTimeout) return "timeout";
    if (e instanceof ChildFailed) return "child";
  }
  return error instanceof StepFailed ? "lost" : "other";
}

const note = (s: Scope, ...words: string[]): void => appendFileSync(s.ledger, [s.actor, ...words, "\n"].join(" "));
const count = (s: Scope, words: string): number => readFileSync(s.ledger, "utf8").split(` ${words} `).length - 1;

async function pause(s: Scope, op: Op, signal: AbortSignal | undefined): Promise<void> {
  while (op.after && count(s, op.after) === 0) await setTimeout(20, undefined, { signal });
  if (op.ms) await setTimeout(op.ms, undefined, { signal });
}

async function effect(s: Scope, op: Op, label: string, key: string): Promise<string> {
  const n = count(s, `call ${label}`);
  const outcome = op.calls?.[n] ?? "ok";
  note(s, "call", label, key);
  await pause(s, outcome === "hang" ? { ...op, ms: 60_000 } : op, steps.abortSignal());
  if (outcome === "ok") {
    note(s, "ok", label);
    return `${n + 1}${".".repeat(op.size ?? 0)}`;
  }
  note(s, "fail", label, outcome);
  throw outcome === "fatal" ? new Permanent(new ProviderError(outcome)) : new ProviderError(outcome);
}

/** Runs an op that uses the journal. */
async function durable(s: Scope, op: Op, label: string): Promise<unknown> {
  const { name = "", ms = 0, mailbox = name, timeout } = op;
  const handles = (op.of ?? []).map((h) => s.handles.get(h) as Handle);
  const keep = (handle: Handle | StepHandle): void => void s.handles.set(name, handle);
  switch (op.until ?? op.op) {
    case "step": {
      const fn = (key: string) => effect(s, op, label, key);
      const options = { timeout, signal: s.signal, maxAttempts: op.attempts };
      const own = { keyName: op.key_name, backoff: op.backoff ? { delays: [op.backoff] } : undefined };
      return steps.run(name, fn, { ...options, ...own, final: op.final ? [ProviderError] : [] });
    }
    case "candidate":
      return keep(await steps.candidate(name, (key) => effect(s, op, label, key), { keyName: op.key_name }));
    case "patched":
      return steps.patched(name);
    case "now":
      return (await steps.now(name)).getTime();
    case "sleep":
      return steps.sleep(name, ms);
    case "date":
      return steps.sleepUntil(name, new Date(s.started + ms));
    case "difference":
      return steps.sleep(name, s.started + ms - Date.now());
    case "receive":
      return steps.receive(name, mailbox, timeout);
    case "timer":
      return keep(await steps.timer(name, ms));
    case "message":
      return keep(await steps.message(name, mailbox, timeout));
    case "spawn": {
      const child = { ledger: s.ledger, task: label, suffix: s.suffix, started: s.started, do: op.do };
      return keep(await steps.spawn(name, "job", child, { backoff }));
    }
    case "await":
      return (await steps.all(handles)).join(",");
    case "race":
      return (await steps.first(name, handles, { keep: op.keep })).name;
    default:
      throw new Permanent(`unknown op ${op.op}`);
  }
}

async function noted(s: Scope, op: Op): Promise<void> {
  const label = `${op.name ?? op.of?.join(",")}${s.suffix}`;
  let value: string;
  try {
    value = String((await durable(s, op, label)) ?? "-");
  } catch (e) {
    note(s, "threw", label, codeOf(e));
    throw e;
  }
  if (!["timer", "message", "candidate"].includes(op.op)) note(s, "got", label, value.split(".")[0] ?? "");
  await block(s, op.then?.[value]);
}

async function attempt(s: Scope, op: Op): Promise<void> {
  try {
    await block(s, op.do);
  } catch (e) {
    if (!op.catch?.includes(codeOf(e))) throw e;
    await block(s, op.handle);
    if (op.rethrow) throw e;
  } finally {
    await block({ ...s, signal: undefined }, op.finally);
  }
}

/** Returns a function that runs a limited number of calls at once, like the usual packages. */
export function limiter(free: number): <T>(call: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  return async (call) => {
    if (free > 0) free--;
    else await new Promise<void>((go) => waiting.push(go));
    try {
      return await call();
    } finally {
      if (waiting.length > 0) waiting.shift()?.();
      else free++;
    }
  };
}

async function parallel(s: Scope, { branches = [], fail_fast, limit }: Op): Promise<void> {
  const limited = limiter(limit || branches.length);
  const start = (scope: Scope) => branches.map((branch) => limited(() => block(scope, branch)));
  if (!fail_fast) {
    for (const result of await Promise.allSettled(start(s))) if (result.status === "rejected") throw result.reason;
    return;
  }
  const controller = new AbortController();
  const signal = s.signal ? AbortSignal.any([s.signal, controller.signal]) : controller.signal;
  try {
    await Promise.all(start({ ...s, signal }));
  } finally {
    controller.abort();
  }
}

async function any(s: Scope, { name = "", branches = [], then }: Op): Promise<void> {
  const ops = branches.flat();
  const runs = ops.map((op) => noted(s, op).then(() => op.name ?? ""));
  const winner = await Promise.race(runs);
  note(s, "got", `${name}${s.suffix}`, winner);
  await block(s, then?.[winner]);
  await Promise.all(runs.filter((_, i) => ops[i]?.op === "step"));
}

async function status(s: Scope, { name = "", value }: Op): Promise<void> {
  const checkpoint = s.statuses.get(name) ?? steps.checkpoint<unknown>(name, null);
  s.statuses.set(name, checkpoint);
  await (await checkpoint).save(value);
}

async function loop(s: Scope, { name = "", times = 0, do: body }: Op): Promise<void> {
  const n = await steps.checkpoint(name, 0);
  while (n.value < times) {
    await block({ ...s, suffix: `#${n.value}` }, body);
    await n.save(n.value + 1, { forget: `${name}/` });
  }
}

function version(s: Scope, { then }: Op): Promise<void> {
  return block(s, readFileSync(s.ledger, "utf8").includes("note deploy") ? then?.new : then?.old);
}

async function block(s: Scope, ops: Op[] = []): Promise<void> {
  for (const op of ops) {
    if (op.op !== "step") s.signal?.throwIfAborted();
    if (op.op === "pause") await pause(s, op, s.signal);
    else if (op.op === "shield") await steps.shield(() => block(s, op.do));
    else await ({ try: attempt, parallel, loop, any, status, version }[op.op] ?? noted)(s, op);
  }
}

export const job = task("job", async (payload: Job) => {
  const scope: Scope = { ...payload, actor: randomBytes(3).toString("hex"), handles: new Map(), statuses: new Map() };
  note(scope, "begin", payload.task);
  await block(scope, payload.do);
  return "done";
});
