/** More than the leases that a worker can hold, plus its stuck handlers. */
export const CELLS = 8192;
const MAX_TICKET = 2 ** 28;

export const WAITING = 0;
export const STARTED = 1;
export const FINISHED = 2;
/** The heartbeat thread released the lease, because the main thread was blocked. */
export const RETURNED = 3;

/**
 * The state of each lease, in memory that the main thread shares with the heartbeat thread. A start is visible there immediately, without
 * the cost of a message per task.
 *
 * A ticket is an increasing number that selects a cell. The cell holds the ticket next to the state, so an old ticket cannot affect the
 * cell's next lease. Cell 0 is the main thread's pulse.
 */
export class LeaseBoard {
  readonly #cells: Int32Array;
  #last = 0;

  constructor(readonly memory = new SharedArrayBuffer(4 * CELLS)) {
    this.#cells = new Int32Array(memory);
  }

  /** Returns the ticket of a new WAITING lease. Only the main thread may call it. */
  add(): number {
    do this.#last = (this.#last + 1) % MAX_TICKET;
    while (this.#last % CELLS === 0 || Atomics.load(this.#cells, this.#last % CELLS) !== 0);
    this.set(this.#last, WAITING);
    return this.#last;
  }

  remove(ticket: number): void {
    Atomics.store(this.#cells, ticket % CELLS, 0);
  }

  set(ticket: number, state: number): void {
    Atomics.store(this.#cells, ticket % CELLS, 4 * ticket + state);
  }

  is(ticket: number, state: number): boolean {
    return Atomics.load(this.#cells, ticket % CELLS) === 4 * ticket + state;
  }

  /** Moves a WAITING lease to another state. If both threads try, exactly one succeeds. */
  claim(ticket: number, state: number): boolean {
    const waiting = 4 * ticket + WAITING;
    return Atomics.compareExchange(this.#cells, ticket % CELLS, waiting, 4 * ticket + state) === waiting;
  }

  /** Signals that the main thread's event loop is running. */
  pulse(): void {
    Atomics.add(this.#cells, 0, 1);
  }

  get pulses(): number {
    return Atomics.load(this.#cells, 0);
  }
}
