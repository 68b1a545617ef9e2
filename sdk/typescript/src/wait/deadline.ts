import { clearTimeout, LONGEST_TIMER, performance, setTimeout } from "../clock.js";

/** After its deadline, a wait gives up on its last poll once the servers have been silent for this many milliseconds. */
const SILENCE = 1_000;

/** What ends a wait early. */
export interface Deadline {
  /** A time of `performance.now`, or Infinity. */
  until: number;
  signal: AbortSignal | undefined;
}

/** Returns the milliseconds until a deadline, or 0 if it has passed. */
export function timeLeft({ until }: Deadline): number {
  return Math.max(until - performance.now(), 0);
}

/** A wait that gets a last chance after its deadline, for as long as the servers keep responding. */
export interface DeadlineListener {
  /** Returns a count that grows with each response. */
  responses(): number;
  /** The deadline has passed. */
  expire?(): void;
  /** Since then, `responses` has stopped growing. */
  giveUp(): void;
}

/** Tells a listener about a deadline, until the returned function is called. */
export function watchDeadline(deadline: Deadline, listener: DeadlineListener): () => void {
  if (deadline.until === Number.POSITIVE_INFINITY) return () => {};
  let timer: NodeJS.Timeout;

  function awaitDeadline(): void {
    const delay = Math.min(Math.ceil(timeLeft(deadline)), LONGEST_TIMER);
    timer = setTimeout(() => {
      if (timeLeft(deadline) > 0) return awaitDeadline();
      awaitSilence();
      listener.expire?.();
    }, delay);
  }

  function awaitSilence(): void {
    const seen = listener.responses();
    timer = setTimeout(() => {
      if (listener.responses() !== seen) return awaitSilence();
      listener.giveUp();
    }, SILENCE);
  }

  awaitDeadline();
  return () => clearTimeout(timer);
}
