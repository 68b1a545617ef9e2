// Connects the Vercel AI SDK to steps.
import { Permanent, RetryAfter, SignalTimeout, StepFailed, steps } from "@rowlock/sdk";
import { APICallError, type LanguageModelMiddleware, simulateReadableStream } from "ai";

type Stream = Awaited<ReturnType<NonNullable<LanguageModelMiddleware["wrapStream"]>>>["stream"];
type Part = Stream extends ReadableStream<infer P> ? P : never;

/** One run of the framework's loop. Create it in each call of the handler. */
export class DurableRun {
  readonly #stop = new AbortController();
  #requests = 0;

  /** Makes each request to the model a step. */
  readonly middleware: LanguageModelMiddleware = {
    specificationVersion: "v3",
    wrapGenerate: ({ model, params }) =>
      this.#request(async (abortSignal) => {
        const { content, finishReason, usage, warnings } = await model.doGenerate({ ...params, abortSignal });
        return { content, finishReason, usage, warnings };
      }),
    wrapStream: async ({ model, params }) => {
      const recorded = await this.#request(async (abortSignal) => {
        const { stream } = await model.doStream({ ...params, abortSignal });
        return readAnswer(stream);
      });
      return { stream: simulateReadableStream({ chunks: recorded, initialDelayInMs: null, chunkDelayInMs: null }) };
    },
  };

  /** Returns the name of a tool call's step. It includes the turn, because some models reuse IDs. */
  nameOf(toolCallId: string): string {
    return `${this.#requests - 1}/${toolCallId}`;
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

  /** Returns the loop's result, or throws the error that has ended the loop, even if the framework has caught it. */
  finish<T>(result: T | PromiseLike<T>): Promise<T> {
    return Promise.resolve(result).finally(() => this.#stop.signal.throwIfAborted());
  }

  async #request<T>(send: (signal: AbortSignal) => Promise<T>): Promise<T> {
    this.#stop.signal.throwIfAborted();
    const name = `model/${this.#requests}`;
    this.#requests++;
    try {
      return await steps.run(name, () => send(steps.abortSignal()).catch(rethrow), { maxAttempts: 5, timeout: "5m" });
    } catch (e) {
      this.#stop.abort(e);
      throw e;
    }
  }
}

/** Reads a whole answer, and copies its text to the step's stream. */
async function readAnswer(stream: Stream): Promise<Part[]> {
  const parts: Part[] = [];
  for await (const part of stream) {
    if (part.type === "error") throw part.error;
    if (part.type === "text-delta") steps.stream(part.delta);
    append(parts, part);
  }
  // A provider that has received no finish reason reports "other".
  const reason = parts.find((part) => part.type === "finish")?.finishReason;
  if (!reason || (reason.unified === "other" && !reason.raw)) throw new Error("the model's answer was cut off");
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
