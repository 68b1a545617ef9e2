// Types that most modules share. This module imports nothing, so that they cause no import cycle.

/** Receives messages about lost connections and similar events. `console`, pino and winston all fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
}

/** Options of calls that change something. */
export interface CallOptions {
  /** Aborts the call. If it may have been applied by then, the error is `unknown_outcome`. */
  signal?: AbortSignal | undefined;
  /**
   * An ID of up to 64 bytes. A call that repeats an ID within 24 h is not applied again, and returns the first response. After
   * `unknown_outcome`, retry with the same ID, even from a restarted program.
   */
  requestId?: string | undefined;
}
