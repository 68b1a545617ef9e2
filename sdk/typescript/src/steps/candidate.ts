// The servers know nothing of a running step, so the worker decides a race that has steps, and records the winner as a step with the race's
// name. The race's other handles take part through a race entry with that name. All SDKs use this form.

import { clearTimeout, setTimeout } from "../clock.js";
import { checkNone } from "../unknown-options.js";
import { contentOf } from "../values/json.js";
import { Permanent } from "../worker/errors.js";
import type { Flow } from "./flow.js";
import { parseTime } from "./order.js";
import { entriesOf, retrySleep } from "./retries.js";
import { POLL } from "./signal-poll.js";
import type { Entry } from "./store.js";

export const KEEP = "to wait for a loser of first, pass { keep: true }";

/** The handle of a step that runs when `first`, `all` or `result` needs it. */
export class Candidate {
  readonly kind = "step";
  readonly #flow: Flow;
  readonly #call: (lost: AbortSignal) => Promise<unknown>;
  #stop = new AbortController();
  #result: Promise<unknown> | undefined;
  /** Resolves when the call has ended. */
  #ended: Promise<void> | undefined;
  #thrown: { error: unknown } | undefined;
  #isGiven = false;
  #isLost = false;

  /** Creates the handle, within an operation. */
  constructor(
    flow: Flow,
    readonly name: string,
    call: (lost: AbortSignal) => Promise<unknown>,
  ) {
    this.#flow = flow;
    this.#call = call;
    flow.journal.checkName("step", name);
    // A replay reaches the entries even if it never asks for the result.
    for (const entry of entriesOf(flow.journal, name)) flow.replay.reach(entry);
    if (flow.journal.get("step", name)) flow.journal.claim("step", name);
  }

  result(...unused: []): Promise<unknown> {
    checkNone("result", unused);
    if (this.#isLost) {
      return this.#flow.run(() =>
        Promise.reject(new Permanent(`step ${JSON.stringify(this.name)} was cancelled: ${KEEP}`)),
      );
    }
    this.#isGiven = true;
    return this.#start();
  }

  static belongsTo(flow: Flow, handle: unknown): handle is Candidate {
    return handle instanceof Candidate && handle.#flow === flow;
  }

  #start(): Promise<unknown> {
    if (!this.#result) {
      this.#flow.journal.release("step", this.name);
      const { signal } = this.#stop;
      this.#result = this.#call(signal);
      this.#ended = this.#result.then(
        () => {},
        (error) => {
          if (!signal.aborted || error !== signal.reason) this.#thrown = { error };
          else [this.#result, this.#stop] = [undefined, new AbortController()];
        },
      );
    }
    return this.#result;
  }

  /** The entry with the step's value, final failure or interruption. */
  get #ending(): Entry | undefined {
    const { journal } = this.#flow;
    const entry = journal.get("step", this.name);
    return entry?.reopened || retrySleep(journal, this.name) ? undefined : entry;
  }

  /** Runs a race within an operation, and records its winner. `others` returns the entries of the handles that are not steps. */
  static async race(flow: Flow, name: string, all: Candidate[], others: () => Entry[], keep: boolean): Promise<void> {
    const { journal } = flow;
    const steps = all.filter((c) => !c.#isLost);
    const inner = (): Entry | undefined => journal.get("race", name);
    const candidates = [...new Set(others().flatMap((e) => (e.state === "cancelled" ? [] : e.number)))];
    if (!inner() && candidates.length > 0) {
      await flow.prepare();
      await journal.write({ kind: "race", name, candidates, keep });
    }
    await Candidate.#run(flow, name, steps, others);
    if (!keep) {
      for (const c of steps)
        if (c.#result) c.#stop.abort(new Error(`step ${JSON.stringify(c.name)} has lost its race`));
      await flow.park((go) => Promise.all(steps.map((c) => c.#ended)).then(() => flow.isClosed || go()));
    }
    const polled = inner();
    if (polled?.state === "pending") await journal.refresh([polled]); // another handle may have ended since the last poll
    const won = await Candidate.#earliest(flow, steps, inner());
    await flow.prepare();
    const race = !keep && won.kind === "step" && inner();
    const unread = others().filter((e) => e.state === "pending" || (e.mailbox && !journal.isReceived(e)));
    const cancel = race ? [race, ...unread].map((e) => e.number) : undefined;
    const retries = keep ? [] : steps.flatMap((c) => (retrySleep(journal, c.name) ? entriesOf(journal, c.name) : []));
    const value = journal.encode("step", name, { kind: won.kind, name: won.name });
    journal.put({ ...(await journal.write({ kind: "step", name, value, cancel }, retries)), plain: value });
    if (race) await journal.refresh([race]); // the result has the losers as they are now
  }

  /** Runs the steps until one of them or of the other handles has ended. */
  static async #run(flow: Flow, name: string, steps: Candidate[], others: () => Entry[]): Promise<void> {
    let onEnd = (): void => {};
    for (let hasStarted = false; ; hasStarted = true) {
      const race = flow.journal.get("race", name);
      if (race?.state === "done" || race?.interrupted || steps.some((c) => c.#ending || c.#thrown)) return;
      const pending = race?.state === "pending" ? [race] : [];
      if (steps.length + pending.length === 0)
        throw new Permanent(`first(${JSON.stringify(name)}) has only cancelled handles: ${KEEP}`);
      for (const c of hasStarted ? [] : steps) {
        void c.#start();
        void c.#ended?.then(() => onEnd());
      }
      if (pending.length === 0) {
        await flow.park((go) => {
          onEnd = () => {
            onEnd = () => {};
            if (!flow.isClosed) go();
          };
        });
        continue;
      }
      const wake = new AbortController();
      onEnd = () => wake.abort();
      // A poll counts as activity, so it would keep a task whose steps all wait for a retry from being suspended.
      const poll = (): void => (flow.isActive || flow.isClosed ? wake.abort() : void timer.refresh());
      const timer = setTimeout(poll, POLL).unref();
      await flow.wait(pending, true, others(), wake.signal);
      clearTimeout(timer);
      if (flow.journal.get("race", name)?.state === "pending" && !steps.some((c) => c.#ending || c.#thrown))
        await flow.journal.refresh(pending);
    }
  }

  /** Returns the entry that ended first, by the servers' clock. */
  static async #earliest(flow: Flow, steps: Candidate[], inner: Entry | undefined): Promise<Entry> {
    const ended = steps.flatMap((c) => c.#ending ?? []);
    // A cancellation is delivered only once, so it precedes any winner.
    const interrupted = [...ended, inner].find((e) => e?.interrupted);
    if (interrupted) return flow.cancel(interrupted);
    for (const c of steps) if (c.#thrown && !c.#ending) throw c.#thrown.error;
    if (inner?.state === "done") {
      const { kind, name } = contentOf(Buffer.from(inner.value ?? "", "base64")) as Entry;
      ended.unshift(flow.journal.get(kind, name) as Entry);
    }
    return ended.reduce((a, b) => (parseTime(b.finished_at) < parseTime(a.finished_at) ? b : a));
  }

  /** Applies a race's result to its steps, in the same way in every attempt. A loser has no result unless the handler already has it. */
  static settle(steps: Candidate[], winner: unknown, keep: boolean): void {
    for (const c of steps) {
      c.#isGiven ||= c === winner;
      if (keep || c.#isGiven) continue;
      c.#isLost = true;
      if (!c.#ending) c.#flow.journal.release("step", c.name);
    }
  }
}
