// Decides when to give up on a server that is silent.
//
// A frozen process or a vanished machine keeps its connections open, so a long poll cannot tell it from an empty queue. A request that
// has heard nothing for a while therefore makes its member send a probe. If the probe gets no response either, all requests are abandoned.
// An urgent request has shorter limits of its own, so that it arrives at another address by the time that a new leader is elected.
import type { Wire } from "./http.js";

// Times are in milliseconds.

const CONNECT_TIMEOUT = 3_000;
/** The silence after which a server is probed. */
const SUSPECT_AFTER = 1_000;
const URGENT_SUSPECT_AFTER = 200;

const PROBE_TIMEOUT = 2_000;
const URGENT_PROBE_TIMEOUT = 450;
const LONGEST_PROBE_TIMEOUT = 8_000;
/** The timeout of probes shrinks by this factor with each response. */
const PROBE_TIMEOUT_DECAY = 0.9;

/** An urgent request waits this many times as long as the slowest recent probe took. */
const SLOW_FACTOR = 4;
const SLOW_HALF_LIFE = 10_000;
/** A server that took longer to answer a probe was frozen, not slow, so that time does not lengthen later waits. */
const FROZEN_AFTER = 3_000;

/** The time limits for the probes of one server. They grow while it is slow. */
export class ProbeLimits {
  #timeout = PROBE_TIMEOUT;
  #slowest = { took: 0, at: 0 };

  /** The timeout of the next probe. */
  get timeout(): number {
    return this.#timeout;
  }

  /** Returns how long an urgent request waits for the response to a probe. */
  urgentTimeout(now: number): number {
    const wanted = Math.max(URGENT_PROBE_TIMEOUT, SLOW_FACTOR * this.#slowestAt(now));
    return Math.min(wanted, LONGEST_PROBE_TIMEOUT);
  }

  /** Records the response to a probe. */
  answered(sentAt: number, now: number): void {
    const took = now - sentAt;
    if (took <= FROZEN_AFTER) this.#slowest = { took: Math.max(took, this.#slowestAt(now)), at: now };
    this.#timeout = Math.max(PROBE_TIMEOUT, this.#timeout * PROBE_TIMEOUT_DECAY);
  }

  /** Records that a probe has timed out. The server may only be slow, so the next one waits longer. */
  timedOut(): void {
    this.#timeout = Math.min(this.#timeout * 2, LONGEST_PROBE_TIMEOUT);
  }

  #slowestAt(now: number): number {
    const { took, at } = this.#slowest;
    return took * 0.5 ** ((now - at) / SLOW_HALF_LIFE);
  }
}

/** The time limits of one request. */
export interface Limits {
  /** For the whole response, or for the head of a stream. */
  timeout: number;
  /** How much longer the server may hold the request. Silence is normal for such a long poll. */
  wait?: number | undefined;
  /** It is a write that can be repeated at another address. */
  isUrgent?: boolean;
  isProbe?: boolean;
}

/** What a member knows at one of its periodic checks. */
export interface Tick {
  now: number;
  /** The time since the previous check that counts against the server. */
  passed: number;
  /** Whether the server has sent data since the previous check. */
  wasHeard: boolean;
  /** The time since it last sent data. */
  silence: number;
  /** See `ProbeLimits.urgentTimeout`. */
  urgentTimeout: number;
}

/**
 * What to do about a request in progress:
 *
 * - `wait`: nothing.
 * - `probe`: find out whether the server is alive.
 * - `time_out`: fail it, because its time is up.
 * - `abandon`: fail it, because it is urgent and the server has not answered a probe.
 */
export type Verdict = "wait" | "probe" | "time_out" | "abandon";

/** Measures how long one request has waited. */
export class RequestTimer {
  readonly #timeout: number;
  readonly #isUrgent: boolean;
  /** The silence after which it asks for a probe. */
  readonly #suspectAfter: number;

  /** The part of its timeout that has passed. */
  #age = 0;
  /** For an urgent request, its age when it first asked for a probe, if the server has been silent since. */
  #suspectedAt: number | undefined;

  constructor(
    { timeout, wait = 0, isUrgent = false, isProbe = false }: Limits,
    private readonly startedAt: number,
  ) {
    this.#timeout = timeout + wait;
    this.#isUrgent = isUrgent;
    const suspectAfter = isUrgent && wait === 0 ? URGENT_SUSPECT_AFTER : SUSPECT_AFTER;
    this.#suspectAfter = isProbe ? Number.POSITIVE_INFINITY : suspectAfter;
  }

  /** Advances the timer, given the state of the request's connection. */
  check(tick: Tick, state: Wire["state"]): Verdict {
    this.#age = Math.min(this.#age + tick.passed, tick.now - this.startedAt);
    if (tick.wasHeard) this.#suspectedAt = undefined;

    const timeout = state === "connecting" ? Math.min(this.#timeout, CONNECT_TIMEOUT) : this.#timeout;
    if (this.#age >= timeout && state !== "streaming") return "time_out";
    if (this.#suspectedAt !== undefined && this.#age >= this.#suspectedAt + tick.urgentTimeout) return "abandon";

    const silence = Math.min(this.#age, tick.silence);
    if (silence < this.#suspectAfter) return "wait";
    if (this.#isUrgent) this.#suspectedAt ??= this.#age;
    return "probe";
  }
}
