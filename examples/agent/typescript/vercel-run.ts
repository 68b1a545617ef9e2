// Connects the Vercel AI SDK to steps.
import { SignalTimeout, StepFailed, steps } from "@rowlock/sdk";
import { APICallError, type LanguageModelMiddleware, simulateReadableStream } from "ai";
import { retryAfter } from "./payments.js";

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
        const parts = [];
        for await (const part of stream) {
          if (part.type === "error") throw part.error;
          if (part.type === "text-delta") steps.stream(part.delta);
          parts.push(part);
        }
        return parts;
      });
      return { stream: simulateReadableStream({ chunks: recorded, initialDelayInMs: null, chunkDelayInMs: null }) };
    },
  };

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
  finish<T>(result: PromiseLike<T>): Promise<T> {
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

function rethrow(e: unknown): never {
  throw APICallError.isInstance(e) && e.statusCode === 429 ? retryAfter(e.responseHeaders?.["retry-after"]) : e;
}
