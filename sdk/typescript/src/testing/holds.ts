import { enforce, validate } from "../validation.js";
import { truncate } from "../values/text.js";
import { MAX_HOLD_REASON } from "../worker/errors.js";
import { getOrAdd, type Stored } from "./records.js";
import { unsupported, validateQueue } from "./requests.js";

type Target = { fair_key?: string; kind?: string; whole_queue?: boolean };

interface Held {
  /** In milliseconds, or Infinity. */
  end: number;
  hold: { target: Target; reason: string; set_at: string; until: string | null; task_id?: string };
}

interface Limits {
  max_running?: number;
  rate?: { tasks: number };
}

/** The fields of HoldTasksRequest, LiftHoldRequest and SetKeyLimitsRequest. */
export interface ApiKeyRequest {
  target?: Target;
  for_seconds?: number;
  reason?: string;
  keys?: (Limits & { fair_key: string })[];
}

const byName = (a = "", b = ""): number => Buffer.compare(Buffer.from(a), Buffer.from(b));

/** The holds and key limits of one queue of the test client. Rates are only stored. */
export class Holds {
  /** By the JSON of their targets, including those that have ended. */
  readonly #holds = new Map<string, Held>();
  readonly #limits = new Map<string, Limits>();

  constructor(
    private readonly queue: string,
    private readonly now: () => number,
  ) {}

  /** Returns when the last hold on a task ends, or 0 if it is not held. */
  endFor({ kind, fair_key = "" }: Stored): number {
    return Math.max(...[{ whole_queue: true }, { kind }, { fair_key }].map((t) => this.#active(t)?.end ?? 0));
  }

  /** Returns a key's own concurrency limit, if it has one. */
  maxRunning(key: string): number | undefined {
    return this.#limits.get(key)?.max_running;
  }

  /** Applies the hold of a task's handler. */
  holdKeyOf({ id, fair_key = "" }: Stored, ms: number, reason = ""): void {
    this.#extend({ fair_key }, ms, { reason: truncate(reason, MAX_HOLD_REASON), task_id: id });
  }

  hold({ target = {}, for_seconds = Number.POSITIVE_INFINITY, reason = "" }: ApiKeyRequest): object {
    this.#validate(target);
    enforce([
      [!(for_seconds > 0), "for_seconds must be above 0"],
      [Buffer.byteLength(reason) > MAX_HOLD_REASON, `reason must be at most ${MAX_HOLD_REASON} bytes`],
    ]);
    return { hold: this.#extend(target, for_seconds * 1000, { reason }) };
  }

  lift({ target = {} }: ApiKeyRequest): object {
    this.#validate(target);
    const lifted = this.#active(target) !== undefined;
    this.#holds.delete(JSON.stringify(target));
    return { lifted };
  }

  limit({ keys = [] }: ApiKeyRequest): object {
    const count = new Set(keys.map((k) => k.fair_key)).size;
    enforce([[count < keys.length || count < 1 || count > 1000, "keys must be 1 to 1000 different keys"]]);
    for (const { fair_key, rate, ...rest } of keys) {
      this.#validate({ fair_key });
      validateQueue(this.queue, { ...rest, ...(rate && Object.keys(rate).length > 0 && { rate }) });
    }
    for (const { fair_key, ...changes } of keys) {
      const { max_running, rate } = { ...this.#limits.get(fair_key), ...changes };
      const own = { ...(max_running && { max_running }), ...(rate?.tasks && { rate }) };
      if (Object.keys(own).length > 0) this.#limits.set(fair_key, own);
      else this.#limits.delete(fair_key);
    }
    return {};
  }

  /** Handles ListKeys, given the tasks of the queue. */
  list(tasks: Stored[], query: URLSearchParams): object {
    const [only, wanted] = [query.get("only") ?? "", query.get("fair_key")];
    if (only === "breaker") throw unsupported("circuit breakers");
    const holds = [...this.#holds.values()].filter((h) => h.end > this.now()).map((h) => h.hold);
    const held = holds.flatMap((h) => h.target.fair_key ?? []);
    const limited = [...this.#limits.keys()];
    const busy = new Map<string, Stored[]>(); // by fair key
    for (const t of tasks)
      if (t.state === "pending" || t.state === "running") getOrAdd(busy, t.fair_key ?? "", () => []).push(t);
    const names = { "": [...busy.keys(), ...held, ...limited], held, limited }[only];
    enforce([[!names, "only must be held, limited or breaker"]]);
    const keys = [...new Set(wanted === null ? names : [wanted])].map((key) => {
      const own = busy.get(key) ?? [];
      const pending = own.filter((t) => t.state === "pending").length;
      const hold = this.#active({ fair_key: key })?.hold ?? null;
      return { key, pending, running: own.length - pending, hold, ...this.#limits.get(key) };
    });
    return {
      keys: keys.sort((a, b) => (only ? 0 : b.pending - a.pending) || byName(a.key, b.key)),
      holds: holds.filter((h) => h.target.fair_key === undefined).sort((a, b) => byName(a.target.kind, b.target.kind)),
      next_cursor: "",
    };
  }

  #validate(target: Target): void {
    enforce([[Object.keys(target).length !== 1, "target must have exactly one field"]]);
    validate({ kind: "", ...target, queue: this.queue });
  }

  #active(target: Target): Held | undefined {
    const held = this.#holds.get(JSON.stringify(target));
    return held && held.end > this.now() ? held : undefined;
  }

  #extend(target: Target, ms: number, fields: { reason: string; task_id?: string }): object {
    const [now, earlier] = [this.now(), this.#active(target)];
    const end = Math.ceil(now + ms);
    if (earlier && earlier.end > end) return earlier.hold;
    const until = Number.isFinite(end) ? new Date(end).toISOString() : null;
    const hold = { target, ...fields, set_at: new Date(now).toISOString(), until };
    this.#holds.set(JSON.stringify(target), { end, hold });
    return hold;
  }
}
