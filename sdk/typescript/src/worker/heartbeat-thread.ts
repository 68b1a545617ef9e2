// The thread that sends a worker's heartbeats and output, and that acts when a handler blocks the main thread. See programs.ts.
import { writeSync } from "node:fs";
import { parentPort, workerData } from "node:worker_threads";
import { clearInterval, clearTimeout, performance, setInterval, setTimeout } from "../clock.js";
import { RowlockError } from "../errors.js";
import { BASELINE } from "../level.js";
import { Link } from "../link.js";
import { Exchange } from "./exchange.js";
import { LeaseBoard, RETURNED, STARTED } from "./lease-board.js";
import type { FromThread, HeldLease, StartData, ToThread } from "./messages.js";
import { Output } from "./output.js";
import { oldestSteps } from "./running-steps.js";
import { StepBoard } from "./step-board.js";

const { connection, session, ttl, since, board: memory, steps, timeOrigin, blockLimit } = workerData as StartData;
const port = parentPort as NonNullable<typeof parentPort>;

/** The minimum time between heartbeats that report progress or starts, and the interval of `inspect`. */
const SPACING = Math.min(200, ttl / 20);
/** A busy worker sends heartbeats more often, because the responses report cancellations. */
const [BUSY, IDLE] = [Math.min(ttl / 4, Math.max(ttl / 12, 1000)), ttl / 4];
/** The main thread counts as blocked after this long without a pulse. */
const BLOCKED = 1_000;

interface Entry extends HeldLease {
  /** The server has taken the lease back, but its handler may still be running. */
  revoked?: boolean;
  /** The number of inspections that found it started. */
  seenStarted?: number;
  logged?: boolean;
}

interface HeartbeatResponse {
  revoked: { token: string; reason: string }[];
  stopping: { token: string }[];
  cancelling?: { token: string }[];
  draining: boolean;
}

const silent = { info: () => {}, warn: () => {} };
// The worker has checked the feature level.
const link = new Link(connection, { retryFor: ttl / 4, attemptTimeout: ttl / 4 }, silent, BASELINE.level);
const board = new LeaseBoard(memory);
const stepBoard = new StepBoard(steps);
/** How far the main thread's `performance.now` is ahead of this thread's. */
const clockOffset = Date.now() - timeOrigin - performance.now();
const output = new Output(link);
const leases = new Map<string, Entry>();
const progress = new Map<string, object>();
const confirmations: number[] = [];
const ending = new AbortController();
const exchange = new Exchange(link, session, ending.signal);
let lastBeat = 0;
let beating = false;
let again = false;
let timer: NodeJS.Timeout | undefined;
let due = Number.POSITIVE_INFINITY;
// By the wall clock, which continues while the machine is suspended, as the server's does.
let expiry = since + ttl;
let pulses = board.pulses;
// Counted in inspections rather than read from a clock, so that suspending the whole process does not look like a blocked main thread.
let blockedFor = 0;

function tell(message: FromThread): void {
  port.postMessage(message);
}

/** Ensures that the next heartbeat is sent at most `delay` after the last one. */
function schedule(delay: number): void {
  if (beating || ending.signal.aborted || lastBeat + delay >= due) return;
  due = lastBeat + delay;
  clearTimeout(timer);
  timer = setTimeout(() => void beat(), Math.min(Math.max(due - Date.now(), 0), delay));
}

function beatSoon(): void {
  again = true;
  schedule(SPACING);
}

async function beat(): Promise<void> {
  if (beating) return;
  clearTimeout(timer);
  [beating, again, due, lastBeat] = [true, false, Number.POSITIVE_INFINITY, Date.now()];
  const waiting = confirmations.splice(0);
  const listed = new Map(leases);
  const kept = [...listed.values()].filter((l) => !l.revoked);
  const held = kept.map((l) => ({ task_id: l.taskId, token: l.token, started: board.is(l.ticket, STARTED) }));
  const runningSteps = oldestSteps(stepBoard, kept, performance.now() + clockOffset);
  const body = { held, progress: [...progress.values()], running_steps: runningSteps };
  progress.clear();
  let gone: string[] | undefined;
  try {
    const path = `/sessions/${session}:heartbeat`;
    const response = await link.call<HeartbeatResponse>({ method: "POST", path, body, once: true });
    expiry = lastBeat + ttl;
    gone = response.revoked.map((r) => r.token);
    const revoked = response.revoked.flatMap(({ token, reason }) => {
      const lease = listed.get(token); // by now, a later lease may have the token
      if (!lease) return [];
      lease.revoked = true;
      return { token, reason, ticket: lease.ticket };
    });
    if (revoked.length > 0) tell({ revoked });
    if (response.stopping.length > 0) tell({ stopping: response.stopping.map((s) => s.token) });
    if (response.cancelling?.length) tell({ cancelling: response.cancelling.map((c) => c.token) });
    if (response.draining) tell({ draining: true });
  } catch (e) {
    if (RowlockError.is(e) && e.reason === "unknown_session") {
      tell({ ended: true });
      ending.abort();
    }
    again = true;
  }
  for (const confirmed of waiting) tell({ confirmed, gone });
  beating = false;
  if (confirmations.length > 0) void beat();
  else schedule(again ? SPACING : leases.size > 0 ? BUSY : IDLE);
}

/** Runs independently of heartbeats, which may be waiting for a server. */
function inspect(): void {
  if (Date.now() >= expiry) {
    expiry = Number.POSITIVE_INFINITY; // until a heartbeat succeeds
    tell({ expired: true });
  }
  const running = [...leases.values()].filter((l) => board.is(l.ticket, STARTED));
  for (const lease of running) {
    // A worker's death counts against a task only once the server knows that it has started.
    lease.seenStarted = (lease.seenStarted ?? 0) + 1;
    if (lease.seenStarted === 2) beatSoon();
  }
  blockedFor = board.pulses === pulses ? blockedFor + SPACING : 0;
  pulses = board.pulses;
  if (blockedFor < BLOCKED) return;
  returnWaitingLeases();
  checkOverdue(running);
}

/** Releases prefetched tasks, whose timeouts are already running, so that other workers can run them. */
function returnWaitingLeases(): void {
  const waiting = [...leases.values()].filter((l) => board.claim(l.ticket, RETURNED));
  if (waiting.length === 0) return;
  for (const lease of waiting) lease.revoked = true;
  tell({ revoked: waiting.map(({ token, ticket }) => ({ token, reason: "returned", ticket })) });
  for (let i = 0; i < waiting.length; i += 1000) {
    const outcomes = waiting.slice(i, i + 1000).map((l) => ({
      task_id: l.taskId,
      token: l.token,
      released: true,
      unstarted: l.canUndo || undefined,
    }));
    exchange.send({ outcomes }).catch(() => {}); // the server also releases leases that heartbeats omit
  }
}

/** Logs timed-out handlers, and kills the process if only such handlers remain. The application's logger cannot run on this thread. */
function checkOverdue(running: Entry[]): void {
  const overdue = running.filter((l) => Date.now() > l.deadline + BLOCKED);
  for (const lease of overdue.filter((l) => !l.logged)) {
    lease.logged = true;
    log(
      `task ${lease.taskId} has timed out, but the event loop is blocked; use sandboxed() for handlers that must be killable`,
    );
  }
  if (running.length === 0 || blockedFor < blockLimit || running.some((l) => Date.now() < l.deadline + blockLimit))
    return;
  log(`killing the process: the event loop is still blocked ${blockLimit / 1000} s after the timeout`);
  process.kill(process.pid, "SIGKILL");
}

async function closeSession(done: Int32Array): Promise<void> {
  await link.call({ method: "DELETE", path: `/sessions/${session}`, once: true }).catch(() => {}); // or it expires
  Atomics.store(done, 0, 1);
  Atomics.notify(done, 0);
}

function log(message: string): void {
  try {
    writeSync(2, `rowlock: ${message}\n`);
  } catch {} // stderr is closed or full
}

const inspections = setInterval(inspect, SPACING);

port.on("message", (m: ToThread) => {
  if ("hold" in m) {
    for (const lease of m.hold) leases.set(lease.token, lease);
    schedule(BUSY);
  } else if ("drop" in m) {
    for (const token of m.drop) {
      leases.delete(token);
      progress.delete(token);
      output.end(token);
    }
  } else if ("progress" in m) {
    progress.set(m.progress.token, m.progress);
    beatSoon();
  } else if ("confirm" in m) {
    confirmations.push(m.confirm);
    void beat();
  } else if ("output" in m) {
    output.write(m.output);
  } else if ("token" in m) {
    connection.token = m.token;
  } else if ("close" in m) {
    void closeSession(m.close);
  } else {
    ending.abort();
    clearTimeout(timer);
    clearInterval(inspections);
    void output.flush().then(() => {
      port.close();
      link.close();
      process.exit(); // ends only this thread
    });
  }
});

lastBeat = Date.now();
schedule(IDLE);
tell({ ready: true });
