// Replays the failures that 0.11.0 and earlier stored without the mark `run`. Their detail describes the whole error. The handler that
// wrote one saw it at once, so later entries may depend on it even if a retry has reopened it.
import { decodeRecorded } from "../values/recorded.js";
import { chainOf } from "../worker/causes.js";
import { OUTCOME } from "../worker/errors.js";
import { CLASSES } from "./errors.js";
import type { Journal } from "./journal.js";
import { type Order, parseTime } from "./order.js";
import type { Replay } from "./replay.js";
import type { Entry } from "./store.js";

/** The parts of the stored detail that a `StepFailed` needs. */
interface Detail {
  /** The error's name. */
  type?: string;
  message?: string;
  code?: string | number;
  /** The names of its class and their ancestors. */
  classes?: string[];
  /** Its effect on the attempt, as for `Permanent`. */
  outcome?: string;
  fields?: { details?: unknown };
  causes?: { cause?: Detail };
  /** The members of an AggregateError. */
  members?: Detail[];
  /** Present instead of the above if the thrown value is not an error. */
  thrown?: { value?: unknown };
}

/** Returns what the step threw, or undefined if the bytes are not the detail of an unmarked failure. */
export function decodeUnmarked(bytes: Uint8Array): { error: unknown } | undefined {
  const detail: Detail = Object(decodeRecorded(bytes));
  return typeof detail.message === "string" || detail.thrown ? { error: errorOf(detail) } : undefined;
}

function errorOf(detail: Detail): unknown {
  if (detail.thrown) return detail.thrown.value;
  return Object.assign(new Error(detail.message), {
    name: detail.type,
    code: detail.type === "StepTimeout" ? "timeout" : detail.code,
    details: detail.fields?.details,
    cause: detail.causes?.cause && errorOf(detail.causes.cause),
    errors: detail.members?.map(errorOf),
    [OUTCOME]: detail.outcome,
    [CLASSES]: detail.classes,
  });
}

/** The flow, as its reopened failures see it. `Flow` documents the members. */
interface ReplayingFlow {
  readonly order: Order;
  readonly replay: Replay;
  readonly journal: Journal;
  park(queue: (go: () => void) => unknown): Promise<void>;
  admit(): Promise<unknown> | undefined;
}

/** The call of a step that is held until it is known whether later entries depend on its failure. */
interface HeldCall {
  readonly failure: Entry;
  /** The error is that of an abort, which another failure has probably caused. */
  readonly isAbort: boolean;
  go(): void;
}

/**
 * Decides whether a step with a reopened, unmarked failure runs again. Its call is held while the rest of the handler replays. If the
 * handler reaches all later entries, none depends on the failure, and the step runs. Otherwise the failure is confirmed.
 */
export class ReopenedFailures {
  #held: HeldCall[] = [];

  constructor(private readonly flow: ReplayingFlow) {}

  /** Whether a call is held. */
  get isHolding(): boolean {
    return this.#held.length > 0;
  }

  /** Reports, within an operation, whether the step runs again. `error` is what it threw. */
  async isRepeated(failure: Entry, error: unknown, signal: AbortSignal | undefined): Promise<boolean> {
    const { flow } = this;
    if (failure.number > flow.order.lastCheckpoint) {
      const isAbort = chainOf(error).some((e) => (e as Error | undefined)?.name === "AbortError");
      await flow.park((go) => this.#held.push({ failure, isAbort, go }));
      if (this.#isIndependent(failure)) {
        await flow.admit();
        if (!signal?.aborted) {
          await flow.journal.write({}, [failure]);
          return true;
        }
      }
    }
    await flow.order.during(flow.journal.confirm([failure]));
    return false;
  }

  /** Continues the calls on whose failures nothing depends, and reports whether there were any. */
  advance(): boolean {
    const all = this.#held;
    this.#held = all.filter((call) => !this.#isIndependent(call.failure) || void call.go());
    return this.#held.length < all.length;
  }

  /** Continues the call with the last failure before the first unreached entry, because that entry most likely depends on it. */
  giveUp(): void {
    const { order, replay } = this.flow;
    const earliest = Math.min(...this.#held.map((call) => call.failure.number));
    const missing = order.expected.find((e) => lastNumber(e) > earliest && !replay.hasReached(e));
    const rank = (call: HeldCall): number =>
      call.isAbort ? 2 : Number(order.timeOf(call.failure) > parseTime(missing?.started_at));
    this.#held.sort((a, b) => rank(a) - rank(b) || b.failure.number - a.failure.number);
    this.#held.shift()?.go();
  }

  /** Abandons the held calls, because the attempt has ended. */
  drop(): void {
    this.#held = [];
  }

  #isIndependent(failure: Entry): boolean {
    const { order, replay } = this.flow;
    return !order.expected.findLast((e) => lastNumber(e) > failure.number && !replay.hasReached(e));
  }
}

function lastNumber({ number, position = 0 }: Entry): number {
  return Math.max(number, position);
}
