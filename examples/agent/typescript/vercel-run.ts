// Connects the Vercel AI SDK to steps.
import { currentTask, Permanent, RetryAfter, SignalTimeout, StepFailed, steps } from "@rowlock/sdk";
import {
  APICallError,
  type LanguageModelMiddleware,
  NoObjectGeneratedError,
  NoOutputGeneratedError,
  simulateReadableStream,
  ToolChoiceViolationError,
} from "ai";

type Streamed = Awaited<ReturnType<NonNullable<LanguageModelMiddleware["wrapStream"]>>>;
/** A recorded part of a stream. The part "finish" also holds the response's headers. */
type Part = (Streamed["stream"] extends ReadableStream<infer P> ? P : never) & Pick<Streamed, "response">;

/** The framework's errors for an answer that it cannot use. The answer is recorded, so every replay would repeat them. */
const MALFORMED = [NoObjectGeneratedError, NoOutputGeneratedError, ToolChoiceViolationError];

/** One run of the framework's loop. It numbers its requests, so each turn or parallel branch of a handler needs its own. */
export class DurableRun {
  readonly #stop = new AbortController();
  readonly #prefix: string;
  #requests = 0;
  /** The caller's `abortSignal` and `timeout`, as of the latest request. */
  #callerSignal: AbortSignal | undefined;

  /** The names of the run's steps start with `prefix`, such as "turn/3/". If it changes, tasks in flight repeat them. */
  constructor(prefix = "") {
    this.#prefix = prefix;
  }

  /** Makes each request to the model a step. */
  readonly middleware: LanguageModelMiddleware = {
    wrapGenerate: async ({ model, params }) => {
      return this.#request(params.abortSignal, async (abortSignal) => {
        const answer = await model.doGenerate({ ...params, abortSignal });
        // The HTTP bodies would repeat the whole conversation in each step.
        return { ...answer, request: undefined, response: { ...answer.response, body: undefined } };
      });
    },
    wrapStream: async ({ model, params }) => {
      const recorded = await this.#request(params.abortSignal, async (abortSignal) =>
        readAnswer(await model.doStream({ ...params, abortSignal })),
      );
      return {
        stream: simulateReadableStream({ chunks: recorded, initialDelayInMs: null, chunkDelayInMs: null }),
        response: recorded.find((part) => part.type === "finish")?.response,
      };
    },
  };

  /** Returns the name of a tool call's step. It includes the request's number, because some models reuse IDs. */
  nameOf(toolCallId: string): string {
    return `${this.#prefix}${this.#requests - 1}/${toolCallId}`;
  }

  /**
   * Runs a tool's step or wait. The framework gives every error to the model, which is safe only for a recorded failure. After any
   * other error, such as TaskCancelled, no further step, wait or request starts.
   */
  async guard<T>(operation: () => Promise<T>): Promise<T> {
    this.#stop.signal.throwIfAborted();
    try {
      return await operation();
    } catch (e) {
      if (!(e instanceof StepFailed || e instanceof SignalTimeout)) this.#stop.abort(e);
      throw e;
    }
  }

  /**
   * Returns the loop's result, or throws the error that has ended the loop, even if the framework has caught it. A malformed answer,
   * or the caller's abort between requests, becomes the `cause` of a Permanent.
   */
  async finish<T>(result: T | PromiseLike<T>): Promise<T> {
    try {
      return await result;
    } catch (e) {
      const isMalformed = this.#requests > 0 && MALFORMED.some((type) => type.isInstance(e));
      const isAbort = hasCallerAborted(this.#callerSignal) && e === this.#callerSignal?.reason;
      throw isMalformed || isAbort ? new Permanent(e) : e;
    } finally {
      this.#stop.signal.throwIfAborted();
    }
  }

  async #request<T>(callerSignal: AbortSignal | undefined, send: (signal: AbortSignal) => Promise<T>): Promise<T> {
    this.#stop.signal.throwIfAborted();
    const name = `${this.#prefix}model/${this.#requests}`;
    this.#requests++;
    this.#callerSignal = callerSignal;
    try {
      return await steps.run(name, () => sendOnce(callerSignal, send), { maxAttempts: 5, timeout: "5m" });
    } catch (e) {
      this.#stop.abort(e);
      throw e;
    }
  }
}

/** Makes one attempt of a request, which either its step or the caller can abort. */
async function sendOnce<T>(
  callerSignal: AbortSignal | undefined,
  send: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const signal = callerSignal ? AbortSignal.any([steps.abortSignal(), callerSignal]) : steps.abortSignal();
  try {
    signal.throwIfAborted();
    return await send(signal);
  } catch (e) {
    if (hasCallerAborted(callerSignal)) throw new Permanent(callerSignal?.reason);
    rethrow(e);
  }
}

/** The caller's signal may follow the task's, and a worker's shutdown must not fail the task. */
function hasCallerAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true && !currentTask()?.signal.aborted;
}

/** Reads a whole answer, and copies its text to the step's stream. */
async function readAnswer({ stream, response }: Streamed): Promise<Part[]> {
  const parts: Part[] = [];
  for await (const part of stream) {
    if (part.type === "error") throw part.error;
    if (part.type === "text-delta") steps.stream(part.delta);
    append(parts, part.type === "finish" ? { ...part, response } : part);
  }
  // A provider that has received no finish reason reports "interrupted" or "other".
  const reason = parts.find((part) => part.type === "finish")?.finishReason;
  const isCutOff = !reason || reason.unified === "interrupted" || (reason.unified === "other" && !reason.raw);
  if (isCutOff) throw new Error("the model's answer was cut off");
  return parts;
}

/** Merges adjacent deltas, so that a long answer fits in a step's value. Those with metadata, such as a signature, are kept. */
function append(parts: Part[], part: Part): void {
  const last = parts.at(-1);
  if ("delta" in part && last?.type === part.type && last.id === part.id && !part.providerMetadata) {
    last.delta += part.delta;
  } else {
    parts.push(part);
  }
}

/** Tells the step whether and when to retry a request. */
function rethrow(e: unknown): never {
  if (!APICallError.isInstance(e) || (e.statusCode ?? 0) < 400) throw e;
  if (e.statusCode === 429) {
    const delay = e.responseHeaders?.["retry-after"] ?? "";
    throw new RetryAfter(e, /^\d+$/.test(delay) ? Number(delay) * 1000 : "10s");
  }
  throw e.isRetryable ? e : new Permanent(e);
}
