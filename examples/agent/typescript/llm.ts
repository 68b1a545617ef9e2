// Calls the model. Each call is a task, so that the rate limit of the queue `model` counts requests.
import { Snooze, steps, task } from "@rowlock/sdk";
import OpenAI, { RateLimitError } from "openai";
import type { ChatCompletionAssistantMessageParam, ChatCompletionMessageParam } from "openai/resources";
import { TOOLS } from "./tools.ts";

export type Message = ChatCompletionMessageParam;
export type Reply = ChatCompletionAssistantMessageParam;

export const MODEL = process.env.OPENAI_MODEL ?? "stand-in";
const OPTIONS = { model: MODEL, tools: TOOLS, max_completion_tokens: 1000 };
const standIn = { baseURL: `http://127.0.0.1:${Number(process.env.STAND_IN_PORT ?? 8001)}/v1`, apiKey: "none" };
export const endpoint = process.env.OPENAI_BASE_URL?.trim() ? {} : standIn;
// Rowlock does the retries. Those of the client would bypass the rate limit.
export const openai = new OpenAI({ maxRetries: 0, ...endpoint });

// #region model
export const askModel = task("ask_model", { queue: "model" }, (messages: Message[]) =>
  steps.run("answer", () => complete(messages), { maxAttempts: 3, timeout: "5m" }),
);

async function complete(messages: Message[]): Promise<Reply> {
  try {
    const events = openai.chat.completions.stream({ messages, ...OPTIONS }, { signal: steps.abortSignal() });
    for await (const chunk of events) steps.stream(chunk.choices[0]?.delta.content);
    const { content, tool_calls } = await events.finalMessage();
    return { role: "assistant", content: content ?? "", ...(tool_calls?.length ? { tool_calls } : {}) };
  } catch (e) {
    if (!(e instanceof RateLimitError)) throw e;
    const delay = e.headers.get("Retry-After") ?? "";
    throw new Snooze(/^\d+$/.test(delay) ? Number(delay) * 1000 : "10s", { holdKey: true, reason: "429" });
  }
}
// #endregion
