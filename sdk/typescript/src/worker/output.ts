import { setTimeout } from "../clock.js";
import { RowlockError } from "../errors.js";
import type { Link } from "../transport/link.js";

/** A chunk of an attempt's output in the API's form. */
export interface Chunk {
  task_id: string;
  queue: string;
  token: string;
  attempt: number;
  at: string;
  /** In base64. */
  data: string;
}

/** How long output is buffered before it is sent, in milliseconds. */
const LINGER = 200;
/** The limit per attempt: a burst of bytes, and then bytes per second. */
const BURST = 1 << 20;
const STEADY = 16 << 10;
/** The size of the buffer, and of one request. */
const WAITING = 8 << 20;
const BATCH = 256 << 10;
const MAX_CHUNKS = 1_000;
/** Roughly the size of a chunk's other fields in JSON. */
const CHUNK_OVERHEAD = 160;
const TRANSIENT = ["unavailable", "unknown_outcome", "overloaded"] as const;
/** How long output is dropped after a server has refused it. */
const QUIET = 60_000;

interface Attempt {
  began: number;
  written: number;
  dropped: number;
  sequence: number;
}

type Waiting = Chunk & { sequence: number; dropped_bytes: number };

/** Sends task output to the servers, for `rowlock task logs`. Writing never blocks or throws. */
export class Output {
  readonly #attempts = new Map<string, Attempt>(); // by token
  #waiting: Waiting[] = [];
  #bytes = 0;
  #quiet = 0;
  /** Lowered when a proxy rejects a request. */
  #batchSize = BATCH;
  #sending: Promise<void> | undefined;

  constructor(private readonly link: Link) {}

  write(chunk: Chunk): void {
    const now = Date.now();
    const a = this.#attempts.get(chunk.token) ?? { began: now, written: 0, dropped: 0, sequence: 0 };
    this.#attempts.set(chunk.token, a);
    const size = Buffer.byteLength(chunk.data, "base64");
    const allowed = BURST + ((now - a.began) / 1000) * STEADY - a.written;
    if (size > allowed || this.#bytes + size > WAITING || now < this.#quiet) {
      a.dropped += size;
      return;
    }
    a.written += size;
    this.#bytes += size;
    this.#waiting.push({ ...chunk, sequence: ++a.sequence, dropped_bytes: a.dropped });
    a.dropped = 0;
    this.#sending ??= new Promise((resolve) => setTimeout(resolve, LINGER)).then(() => this.#send());
  }

  /** Forgets an attempt whose handler has returned. */
  end(token: string): void {
    this.#attempts.delete(token);
  }

  /** Waits until all output has been sent or dropped. */
  async flush(): Promise<void> {
    await this.#sending;
  }

  async #send(): Promise<void> {
    while (this.#waiting.length > 0) {
      const chunks = this.#nextBatch();
      try {
        // The server ignores duplicate chunks.
        await this.link.call({ method: "POST", path: "/output", body: { chunks }, once: true });
      } catch (e) {
        const tooLarge = RowlockError.is(e) && e.reason === "too_large";
        if (tooLarge && chunks.length > 1) {
          this.#batchSize = chunks.reduce((all, c) => all + encodedSize(c), 0) / 2;
          continue;
        }
        if (tooLarge || TRANSIENT.some((code) => RowlockError.is(e, code))) {
          for (const chunk of chunks) this.#countAsDropped(chunk, chunks.length);
        } else {
          this.#quiet = Date.now() + QUIET;
          this.#waiting = [];
          this.#bytes = 0;
          break;
        }
      }
      for (const chunk of this.#waiting.splice(0, chunks.length))
        this.#bytes -= Buffer.byteLength(chunk.data, "base64");
    }
    this.#sending = undefined;
  }

  /** Returns the oldest chunks that fit in a request, at least one. */
  #nextBatch(): Waiting[] {
    let bytes = 0;
    return this.#waiting.slice(0, MAX_CHUNKS).filter((chunk, i) => {
      bytes += encodedSize(chunk);
      return i === 0 || bytes <= this.#batchSize;
    });
  }

  /** Reports a chunk as a gap before the attempt's next chunk, which is at index `from` or later, or not yet written. */
  #countAsDropped({ token, data, dropped_bytes }: Waiting, from: number): void {
    const size = dropped_bytes + Buffer.byteLength(data, "base64");
    const next = this.#waiting.find((c, i) => i >= from && c.token === token);
    const attempt = this.#attempts.get(token);
    if (next) next.dropped_bytes += size;
    else if (attempt) attempt.dropped += size;
  }
}

function encodedSize(chunk: Chunk): number {
  return chunk.data.length + CHUNK_OVERHEAD;
}
