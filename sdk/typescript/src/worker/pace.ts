import type { Lease } from "./lease.js";

/** The worker prefetches as many tasks as finished in this much handler time per slot, in milliseconds. */
const WINDOW = 20;
/** It prefetches none if they averaged this or more. */
const QUICK = 5;
/** A prefetched task is returned once it has waited behind this much handler time per slot. */
const MAX_BEHIND = 50;
/** It is also returned after this long on the clock, or a tenth of its timeout. */
const MAX_WAIT = 1_000;
export const MAX_PREFETCH = 1_000;
const MAX_PREFETCH_BYTES = 16 << 20;
/** The remembered payload size shrinks by this factor with each task. */
const SIZE_DECAY = 15 / 16;
/** Bounds the memory of a worker that handles any kind. */
const MAX_KINDS = 1_000;

/**
 * Measures handlers to decide how many tasks to prefetch, and how long they may wait. `sdk/conformance/prefetch.json` tests the rule in
 * all SDKs. The rule counts handler time, because a slow network is no reason to return tasks.
 */
export class Pace {
  /** The number of finished tasks, which decays with handler time. */
  #recent = 0;
  /** The size of the largest recent payload. */
  #bytes = 0;
  #running = 0;
  /** The time of all handlers until `#spentAt`. */
  #spent = 0;
  #spentAt = 0;
  readonly #quickKinds = new Set<string>();

  constructor(
    private readonly slots: number,
    private readonly fixed: number | undefined,
  ) {}

  /** Returns the total time that handlers have run, including those that still do. */
  handlerTime(now: number): number {
    return this.#spent + this.#running * (now - this.#spentAt);
  }

  /** Records that a handler starts. */
  start(lease: Lease, now: number): void {
    this.#addRunning(1, now);
    lease.began = now;
  }

  /** Records that a lease has given up its slot, even if its handler was never called. */
  finish({ began, given }: Lease, now: number): void {
    if (began === undefined) return;
    const took = now - began;
    this.#addRunning(-1, now);
    this.#recent = (this.#recent + 1) * Math.exp(-took / WINDOW / this.slots);
    this.#bytes = Math.max(given.payload?.length ?? 0, this.#bytes * SIZE_DECAY);
    if (took >= QUICK) this.#quickKinds.delete(given.kind);
    else if (this.#quickKinds.size < MAX_KINDS) this.#quickKinds.add(given.kind);
  }

  #addRunning(change: number, now: number): void {
    this.#spent = this.handlerTime(now);
    this.#spentAt = now;
    this.#running += change;
  }

  /** Stops prefetching until enough quick tasks have finished again. */
  reset(): void {
    this.#recent = 0;
  }

  /** Reports whether the last task of a kind was quick. */
  isQuick(kind: string): boolean {
    return this.#quickKinds.has(kind);
  }

  /** The number of tasks to lease beyond the slots. */
  get prefetch(): number {
    if (this.fixed !== undefined) return this.fixed;
    if (this.#recent < (this.slots * WINDOW) / QUICK) return 0;
    return Math.floor(Math.min(this.#recent, MAX_PREFETCH, MAX_PREFETCH_BYTES / this.#bytes));
  }

  /** Returns how much longer a task may wait if handlers occupy all slots. */
  patience(lease: Lease, now: number): number {
    const limit = Math.min(lease.timeout / 10 || MAX_WAIT, MAX_WAIT);
    const left = limit - (now - lease.receivedAt);
    // After an early return, such a task would come straight back, or use another rate token.
    if (this.fixed !== undefined || !lease.canUndo) return left;
    const behind = (this.handlerTime(now) - lease.handlerTime) / this.slots;
    return Math.min(left, MAX_BEHIND - behind);
  }
}
