import { clearInterval, performance, setInterval } from "../clock.js";
import type { LeaseBoard } from "./lease-board.js";

// Times are in milliseconds.

const INTERVAL = 250;
/** An event loop that was blocked for longer may receive leases that the server has already taken back. */
const STALL = 3_000;

/** Shows the heartbeat thread that the event loop is running, and notices afterwards when it was not. */
export class Pulse {
  #beatAt = performance.now();
  /** When a stall was last noticed. */
  #stalledAt = 0;

  constructor(private readonly board: LeaseBoard) {}

  /** Beats until the returned function is called. Its timer also keeps the process alive. */
  start(): () => void {
    const timer = setInterval(() => this.#beat(), INTERVAL);
    return () => clearInterval(timer);
  }

  /** Reports whether the event loop has stalled since a time of `performance.now`. */
  stalledSince(time: number): boolean {
    this.#noticeStall(performance.now());
    return this.#stalledAt > time;
  }

  #beat(): void {
    const now = performance.now();
    this.#noticeStall(now);
    this.#beatAt = now;
    this.board.pulse();
  }

  #noticeStall(now: number): void {
    if (now - this.#beatAt > STALL) this.#stalledAt = now;
  }
}
