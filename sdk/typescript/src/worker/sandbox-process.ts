// The process that runs a sandboxed handler, one task at a time. See programs.ts.
import { types } from "node:util";
import { Worker as Thread } from "node:worker_threads";
import { DEFERRED, PLAIN } from "../codec.js";
import { isError } from "../errors.js";
import { noteCancelling } from "../steps/store.js";
import type { AnyHandledTask } from "../task.js";
import { runAttempt } from "./attempt.js";
import { chainOf, isUnexpected, textOf } from "./causes.js";
import { captureConsole } from "./console.js";
import { ownDisclosure } from "./disclosure.js";
import { errorTypeOf } from "./error-type.js";
import { Stopped } from "./errors.js";
import { SandboxStore } from "./sandbox-journal.js";
import type { ErrorChain, FromSandbox, SandboxOutcome, ToSandbox } from "./sandbox-messages.js";
import { findHandler } from "./sandbox-module.js";
import { connect } from "./surroundings.js";

// Kills this process and its children when the worker is gone. It is a thread because a handler may block the event loop.
const WATCHDOG = `
  const parent = require("node:worker_threads").workerData;
  setInterval(() => {
    try { if (process.ppid === parent) return process.kill(parent, 0); } catch {}
    try { process.kill(-process.pid, "SIGKILL"); } catch { process.kill(process.pid, "SIGKILL"); }
  }, 250);
`;

const send = (process.send as NonNullable<typeof process.send>).bind(process) as (
  m: FromSandbox,
  sent?: () => void,
) => void;
let type: AnyHandledTask;
let codec = PLAIN;
let controller: AbortController | undefined;
let store: SandboxStore | undefined;

function describe(error: unknown): ErrorChain {
  return chainOf(error).map((e) => ({
    name: isError(e) ? String(e.name) : "Error",
    message: textOf(e, "message"),
    stack: textOf(e, "stack"),
    type: errorTypeOf(e),
    disclosed: ownDisclosure(e),
  }));
}

function die(error: unknown): void {
  send({ fatal: describe(error) }, () => process.exit(1));
}

async function run({ run: data, hints, journal }: Extract<ToSandbox, { run: unknown }>): Promise<void> {
  const own = new AbortController();
  controller = own;
  // Callbacks that outlive their task must not write to the next one.
  const report = (m: FromSandbox): void => void (controller === own && send(m));
  const ownStore = new SandboxStore(journal, own.signal, (request) => report({ request }));
  store = ownStore;
  let listens = false;
  let streams = 0;
  const task = connect(data, hints, {
    journal: () => ownStore,
    get signal() {
      if (!listens) report({ listens: true });
      listens = true;
      return own.signal;
    },
    log: (log, message) => report({ log, message }),
    logError: (...logError) => report({ logError }),
    unexpected: (error) => report({ unexpected: describe(error) }),
    output: (output) => report({ output }),
    stream(step, iteration) {
      const stream = ++streams;
      report({ openStream: stream, step, iteration });
      return { write: (text) => report({ stream, text }), end: () => report({ endStream: stream }) };
    },
    runningStep: (runningStep, isRunning) => report({ runningStep, isRunning }),
    progress: (percent, message) => report({ percent, message }),
  });
  // The worker knows whether the handler was told to stop, so it gets the error as it was thrown.
  const o = await runAttempt(task, { type, codec, ignoresStop: true });
  let outcome: SandboxOutcome;
  if (o.kind === "completed")
    outcome = { kind: "completed", bytes: o.bytes, raw: types.isUint8Array(o.result), missed: o.missed };
  else if (o.kind !== "failed") outcome = o;
  else {
    const { error, permanent, retryAfter } = o;
    outcome = {
      kind: "failed",
      chain: describe(error),
      permanent,
      retryAfter: isUnexpected(error) ? undefined : retryAfter,
    };
  }
  controller = store = undefined;
  send({ outcome, memory: process.memoryUsage.rss() });
}

async function receive(m: ToSandbox): Promise<void> {
  if ("run" in m) await run(m);
  else if ("response" in m) store?.receive(m.response);
  else if ("cancelling" in m) noteCancelling(store?.terms ?? {});
  else if ("stop" in m) controller?.abort(new Stopped(m.stop));
  else {
    if (m.load.captureConsole) captureConsole();
    if (m.load.codecMayShrink) codec = DEFERRED;
    type = findHandler(await import(m.load.module), m.load);
    send({ loaded: true });
  }
}

new Thread(WATCHDOG, { eval: true, execArgv: [], env: {}, workerData: Number(process.env.ROWLOCK_SANDBOX_PARENT) });
// Process managers signal every process of a service, but it is the worker that decides when handlers stop.
for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"]) process.on(signal, () => {});
process.on("uncaughtException", die).on("unhandledRejection", die);
process.on("message", (m) => void receive(m as ToSandbox).catch(die));
