// Decides whether and when a call is sent again. The policy is specified in sdk/conformance/README.md.
import { performance } from "../clock.js";
import { RowlockError } from "../errors.js";
import type { Call, Patience } from "./caller.js";
import { type Failure, isFinal, isRetryable } from "./failures.js";
import type { Member } from "./member.js";

// Times are in milliseconds.

const FIRST_PAUSE = 20;
const LONGEST_PAUSE = 250;
/** A maintenance page may ask for hours. */
const LONGEST_PROXY_PAUSE = 5_000;
/** However small `retryFor` is, a healthy server gets time to respond. */
const SHORTEST_CALL = 1_000;
const SHORTEST_ATTEMPT = 250;

/** Returns the pause after a number of failures. It doubles with each, and has jitter so that clients do not return together. */
export function backoff(failures: number): number {
  const longest = Math.min(FIRST_PAUSE * 2 ** (failures - 1), LONGEST_PAUSE);
  return longest * (0.5 + Math.random() / 2);
}

/**
 * The history of one call's attempts.
 *
 * Invariant: if an attempt may have been applied, `#doubts` has its member. The call is then repeated only if the servers apply it
 * once, and it can fail only with `unknown_outcome`.
 */
export class Retries {
  /** The time limit of the call. 0 disables retries. */
  readonly retryFor: number;

  /** When the time limit began to count. */
  #since: number;
  /** When the latest attempt began. */
  #sentAt = 0;
  #failures = 0;
  #renewals = 0;
  readonly #doubts = new Set<Member>();
  /** The members whose address or TLS settings look wrong. */
  readonly #misconfigured = new Set<Member>();

  constructor(
    readonly call: Call,
    private readonly patience: Patience,
    /** The number of addresses. */
    private readonly members: number,
  ) {
    this.retryFor = call.retryFor ?? patience.retryFor;
    this.#since = call.since ?? performance.now();
  }

  /** Whether the call is a write that can be repeated at another address. */
  get isUrgent(): boolean {
    const { method, once = false } = this.call;
    return method !== "GET" && once && this.retryFor > 0 && this.members > 1;
  }

  /** Whether the call has already been repeated with a new token. */
  get hasRenewedToken(): boolean {
    return this.#renewals > 0;
  }

  /** The time that is left for pauses and further attempts. */
  get remaining(): number {
    return this.#since + this.retryFor - performance.now();
  }

  /** Records that an attempt begins, and returns its timeout. */
  begin(): number {
    const { attemptTimeout } = this.patience;
    this.#sentAt = performance.now();
    if (this.retryFor === 0) return attemptTimeout;

    const deadline = this.#since + Math.max(this.retryFor, SHORTEST_CALL);
    const left = Math.max(deadline - this.#sentAt, SHORTEST_ATTEMPT);
    return Math.min(attemptTimeout, left);
  }

  /** Records that the attempt at a member has failed. */
  failed(member: Member, { error, source, isUncertain }: Failure): void {
    const { method, reads, wait = 0 } = this.call;
    this.#failures++;
    if (source === "setup") this.#misconfigured.add(member);

    const writes = method !== "GET" && !reads;
    if (writes && isUncertain) {
      this.#doubts.add(member);
    } else if (source === "api" && isFinal(error)) {
      this.#doubts.clear();
    } else if (error.reason === "too_large") {
      this.#doubts.delete(member); // its earlier attempts were just as large
    }

    // The time that a long poll has spent at a healthy server does not count.
    const wasHeld = wait > 0 && member.heardAt > this.#sentAt + SHORTEST_CALL;
    if (wasHeld) this.#since = member.heardAt;
  }

  /** Restarts the time limit, because the next attempt has a new token. */
  renewToken(): void {
    this.#renewals++;
    this.#since = performance.now();
  }

  /** Reports whether another attempt is safe and may succeed, regardless of the time limit. */
  mayRepeat({ error, source }: Failure): boolean {
    const isSafe = this.#doubts.size === 0 || this.call.once === true;
    const mayWorkElsewhere = source === "setup" && this.#misconfigured.size < this.members;
    return isSafe && (isRetryable(error) || mayWorkElsewhere);
  }

  /** Returns the pause before the next attempt. */
  pauseAfter({ error, source }: Failure): number {
    const usual = backoff(this.#failures);
    const requested = error.retryAfter ?? 0;
    if (source === "api") return Math.max(usual, requested);

    // A proxy speaks only for its own address, so the other addresses are tried first.
    const hasTriedAll = this.#failures % this.members === 0;
    if (!hasTriedAll) return usual;

    const granted = Math.min(requested, LONGEST_PROXY_PAUSE, this.remaining / 2);
    return Math.max(usual, granted);
  }

  /** Returns the error with which the call ends, given its last one. */
  finalError(last: RowlockError): RowlockError {
    if (this.#doubts.size === 0) return last;
    const message = `the call may or may not have been executed: ${last.message}`;
    return new RowlockError("unknown_outcome", message, { cause: last });
  }
}
