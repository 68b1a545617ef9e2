import { CELLS } from "./lease-board.js";

/** The longest name of a step, in bytes. */
const MAX_NAME = 256;

// The offsets within a slot, which begins with its version.
const TICKET = 4;
const BEGAN = 8;
const NAME_SIZE = 16;
const NAME = 20;
const SLOT_SIZE = NAME + MAX_NAME;

/** A step whose function is running. */
export interface RunningStep {
  name: string;
  /** The start time, from the main thread's `performance.now`. */
  began: number;
}

/**
 * The oldest running step of each lease, in memory that the main thread shares with the heartbeat thread. A step is visible there even
 * if it blocks the main thread, without the cost of two messages per step.
 *
 * A lease's ticket selects a slot, as in the `LeaseBoard`. A slot's version is odd while the main thread writes to it.
 */
export class StepBoard {
  readonly #bytes: Buffer;
  readonly #words: Int32Array;

  constructor(readonly memory = new SharedArrayBuffer(SLOT_SIZE * CELLS)) {
    this.#bytes = Buffer.from(memory);
    this.#words = new Int32Array(memory);
  }

  /** Replaces or removes the step of a lease. Only the main thread may call it, and only while the lease has its ticket. */
  set(ticket: number, step: RunningStep | undefined): void {
    const slot = SLOT_SIZE * (ticket % CELLS);

    Atomics.add(this.#words, slot / 4, 1);
    this.#bytes.writeInt32LE(step ? ticket : 0, slot + TICKET);
    if (step) {
      const size = this.#bytes.write(step.name, slot + NAME, MAX_NAME);
      this.#bytes.writeInt32LE(size, slot + NAME_SIZE);
      this.#bytes.writeDoubleLE(step.began, slot + BEGAN);
    }
    Atomics.add(this.#words, slot / 4, 1);
  }

  /** Returns the step of a lease, or undefined if it has none or the main thread is replacing it. */
  get(ticket: number): RunningStep | undefined {
    const slot = SLOT_SIZE * (ticket % CELLS);
    const version = Atomics.load(this.#words, slot / 4);
    if (version % 2 !== 0 || this.#bytes.readInt32LE(slot + TICKET) !== ticket) return undefined;

    const size = this.#bytes.readInt32LE(slot + NAME_SIZE);
    const name = this.#bytes.toString("utf8", slot + NAME, slot + NAME + size);
    const began = this.#bytes.readDoubleLE(slot + BEGAN);
    return Atomics.load(this.#words, slot / 4) === version ? { name, began } : undefined;
  }
}
