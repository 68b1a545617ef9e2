// Sends the text that steps stream to the leader, where `Client.stream` reads it. A run is one call of a step's function. Its chunks are
// kept until it ends, because a new leader needs them again. Text that cannot be sent is dropped, because the step's result replaces it.
import type { ApiClient } from "../api-client.js";
import { outputSubject } from "../codec.js";
import { sleep } from "../duration.js";
import { type ApiError, RowlockError } from "../errors.js";
import { characterBoundary } from "../values/text.js";
import type { StepStream } from "./surroundings.js";

/** The pauses after a request and after a failed one, and the timeout of one, in milliseconds. */
const INTERVAL = 100;
const RETRY_INTERVAL = 500;
const TIMEOUT = 5_000;
const CHUNK = 64 << 10;
/** The bytes that are kept of one run, and of all. */
const MAX_RUN = 1 << 20;
const MAX_TOTAL = 32 << 20;
/** The limits of one request. */
const MAX_WRITES = 500;
const MAX_CHUNKS = 1_000;
const MAX_BATCH = 256 << 10;
const TRANSIENT = ["unavailable", "unknown_outcome", "overloaded"] as const;

/** Identifies a run, in the API's form. */
export interface RunId {
  task_id: string;
  token: string;
  step: string;
  iteration: number;
  run: number;
}

interface Run {
  readonly id: RunId;
  chunks: Buffer[];
  /** The text after the chunks. */
  uncut: string;
  /** A high surrogate whose other half has not been written yet. */
  half: string;
  /** How many of the chunks the leader has. */
  stored: number;
  size: number;
  /** It takes no further text. */
  isClosed: boolean;
}

type Batch = [run: Run, chunks: Buffer[]][];

/** Sends the runs of a worker, one request at a time. Writing never blocks or throws. */
export class StreamSender {
  /** The runs with text that the leader lacks, in the order of their turns. */
  readonly #due = new Set<Run>();
  readonly #closing = new AbortController();
  #size = 0;
  #wake = (): void => {};

  constructor(private readonly client: Pick<ApiClient, "link" | "codec">) {}

  /** Sends until `close`. It is not started by a write, so that its requests are outside the asynchronous context of any step. */
  async run(): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      const batch = this.#nextBatch();
      if (batch.length > 0) await sleep(await this.#send(batch), signal);
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  close(): void {
    this.#closing.abort();
    this.#wake();
  }

  open(id: RunId): StepStream {
    const run: Run = { id, chunks: [], uncut: "", half: "", stored: 0, size: 0, isClosed: false };
    return { write: (text) => this.#write(run, text), end: () => this.#drop(run) };
  }

  /** At a limit, the run keeps what fits and takes no more, so that its text has no gap. */
  #write(run: Run, given: string): void {
    if (run.isClosed) return;
    const text = run.half + given.slice(0, MAX_RUN + 2);
    run.half = /[\ud800-\udbff]/.test(text.slice(-1)) ? text.slice(-1) : "";
    const data = Buffer.from(run.half ? text.slice(0, -1) : text);
    const end = characterBoundary(data, Math.min(MAX_RUN - run.size, MAX_TOTAL - this.#size));
    run.isClosed = end < data.length;
    run.uncut += data.toString("utf8", 0, end);
    run.size += end;
    this.#size += end;
    this.#due.add(run);
    this.#wake();
  }

  /** Frees a run's text, and ignores its later writes. */
  #drop(run: Run): void {
    this.#due.delete(run);
    this.#size -= run.size;
    Object.assign(run, { isClosed: true, size: 0, chunks: [], uncut: "" });
  }

  /** Returns the chunks for one request, from the runs whose turn it is. */
  #nextBatch(): Batch {
    const batch: Batch = [];
    let [count, size] = [0, 0];
    for (const run of this.#due) {
      if (batch.length >= MAX_WRITES || count >= MAX_CHUNKS || size >= MAX_BATCH) break;
      this.#due.delete(run);
      cut(run);
      const chunks: Buffer[] = [];
      for (const chunk of run.chunks.slice(run.stored, run.stored + MAX_CHUNKS - count)) {
        chunks.push(chunk);
        size += chunk.length;
        if (size >= MAX_BATCH) break;
      }
      count += chunks.length;
      if (chunks.length > 0) batch.push([run, chunks]);
    }
    return batch;
  }

  /** Makes one request, and returns the pause before the next. */
  async #send(batch: Batch): Promise<number> {
    try {
      const writes = await Promise.all(batch.map(([run, chunks]) => this.#message(run, chunks)));
      const { results } = await this.client.link.call<{ results: { stored?: number; error?: ApiError | null }[] }>({
        method: "POST",
        path: "/streams/write",
        body: { writes },
        once: true,
        retryFor: TIMEOUT,
        signal: this.#closing.signal,
      });
      for (const [i, [run]] of batch.entries()) {
        const result = results[i];
        if (result && !result.error) this.#continue(run, result.stored ?? 0);
        else this.#drop(run);
      }
      return INTERVAL;
    } catch (e) {
      for (const [run] of batch) {
        if (TRANSIENT.some((code) => RowlockError.is(e, code))) this.#continue(run, run.stored);
        else this.#drop(run);
      }
      return RETRY_INTERVAL;
    }
  }

  async #message({ id, stored }: Run, chunks: Buffer[]): Promise<object> {
    const encode = async (chunk: Buffer): Promise<string> =>
      Buffer.from(await this.client.codec.encode(outputSubject(id.task_id), chunk)).toString("base64");
    return { ...id, after: stored, chunks: await Promise.all(chunks.map(encode)) };
  }

  /** Notes how many chunks the leader has, which after a leader change is fewer than before. */
  #continue(run: Run, stored: number): void {
    run.stored = stored;
    if (stored < run.chunks.length) this.#due.add(run);
  }
}

/** Turns a run's new text into chunks. */
function cut(run: Run): void {
  let data = Buffer.from(run.uncut);
  run.uncut = "";
  while (data.length > 0) {
    const end = characterBoundary(data, CHUNK);
    run.chunks.push(data.subarray(0, end));
    data = data.subarray(end);
  }
}
