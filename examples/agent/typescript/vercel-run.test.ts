// Tests DurableRun with a model in memory. Run `npm test`.
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, it } from "node:test";
import { currentTask, steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { generateText, isStepCount, Output, simulateReadableStream, streamText, tool, wrapLanguageModel } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { z } from "zod";
import { DurableRun } from "./vercel-run.ts";

const RESPONSE = { id: "answer-1", modelId: "large", timestamp: new Date(1000) };
const HEADERS = { "x-request-id": "request-1" };
const END = {
  finishReason: { unified: "stop", raw: "stop" },
  usage: {
    inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
    outputTokens: { total: 1, text: 1, reasoning: 0 },
  },
  providerMetadata: { local: { cost: 7 } },
} as const;

function modelOf(reply: (signal?: AbortSignal) => string | Promise<string>): MockLanguageModelV4 {
  const body = "x".repeat(2 << 20); // too large for a step
  return new MockLanguageModelV4({
    doGenerate: async ({ abortSignal }) => ({
      ...END,
      content: [{ type: "text", text: await reply(abortSignal) }],
      warnings: [],
      request: { body },
      response: { ...RESPONSE, headers: HEADERS, body },
    }),
    doStream: async ({ abortSignal }) => ({
      request: { body },
      response: { headers: HEADERS },
      stream: simulateReadableStream({
        chunks: [
          { type: "response-metadata", ...RESPONSE },
          { type: "text-start", id: "text" },
          { type: "text-delta", id: "text", delta: await reply(abortSignal) },
          { type: "text-end", id: "text" },
          { type: "finish", ...END },
        ],
      }),
    }),
  });
}

/** Runs a handler until its task has ended. */
async function runToEnd(handler: () => Promise<unknown>, timeout = 0) {
  const warnings: string[] = [];
  const client = new TestClient({ logger: { info: () => {}, warn: (message) => void warnings.push(message) } });
  const type = task("agent", { maxAttempts: 3, timeout }, handler);
  const { id } = await client.enqueue(type);
  await client.run(type, { scheduled: true });
  return { info: await client.get(id), warnings };
}

async function expectPermanent(handler: () => Promise<unknown>, error: RegExp): Promise<void> {
  const { info } = await runToEnd(handler);
  assert.deepEqual([info.state, info.attempt], ["dead_letter", 1]);
  assert.match(JSON.stringify(info.errors), error);
}

type Options = Pick<Parameters<typeof generateText>[0], "abortSignal" | "output" | "tools" | "toolChoice" | "stopWhen">;

async function ask(stream: boolean, model: MockLanguageModelV4, options: Options = {}) {
  const run = new DurableRun();
  const all = { ...options, model: wrapLanguageModel({ model, middleware: run.middleware }), prompt: "hello" };
  const read = async () => {
    const result = stream ? streamText({ ...all, onError: () => {} }) : await generateText(all);
    const output = await result.output;
    const { response, providerMetadata } = await result.finalStep;
    return { output, response, metadata: providerMetadata };
  };
  return run.finish(read());
}

for (const stream of [false, true]) {
  describe(stream ? "streamText" : "generateText", () => {
    it("has the response's metadata, also in a replay", async (t) => {
      const reply = t.mock.fn(() => "hi");
      const seen: unknown[] = [];
      await runToEnd(async () => {
        const { response, metadata } = await ask(stream, modelOf(reply));
        const { id, modelId, timestamp, headers } = response;
        seen.push({ id, modelId, timestamp, headers, metadata });
        await steps.sleep("replay", "1h");
      });
      const want = { ...RESPONSE, headers: HEADERS, metadata: END.providerMetadata };
      assert.deepEqual(seen, [want, want]);
      assert.equal(reply.mock.callCount(), 1);
    });

    it("does not delay a later wait", async () => {
      const model = modelOf(() => "hi");
      const { info, warnings } = await runToEnd(() => ask(stream, model).then(() => steps.sleep("nap", "1h")));
      assert.deepEqual([info.state, warnings], ["completed", []]);
    });

    it("does not retry a request that the caller aborts", async () => {
      let requests = 0;
      await expectPermanent(() => {
        const caller = new AbortController();
        const model = modelOf((signal) => {
          requests++;
          caller.abort(new Error("the user has left"));
          signal?.throwIfAborted();
          return "the request has continued";
        });
        return ask(stream, model, { abortSignal: caller.signal });
      }, /the user has left/);
      assert.equal(requests, 1);
    });

    it("does not replay a malformed answer", async () => {
      const model = modelOf(() => '{"total": "ten"}');
      const output = Output.object({ schema: z.object({ total: z.number() }) });
      await expectPermanent(() => ask(stream, model, { output }), /did not match schema/);
    });
  });
}

describe("a run", () => {
  const toolsOf = (execute: () => unknown) => ({ work: tool({ inputSchema: z.object({}), execute }) });
  const callsTool = new MockLanguageModelV4({
    doGenerate: {
      ...END,
      finishReason: { unified: "tool-calls", raw: "tool_calls" },
      content: [{ type: "tool-call", toolCallId: "call", toolName: "work", input: "{}" }],
      warnings: [],
    },
  });

  it("does not replay an answer that lacks its output or a required tool call", async () => {
    const tools = toolsOf(() => "done");
    const talks = modelOf(() => "hi");
    await expectPermanent(() => ask(false, callsTool, { tools }), /No output/);
    await expectPermanent(() => ask(false, talks, { tools, toolChoice: "required" }), /tool/);
  });

  it("is not retried after the caller's abort between requests", async () => {
    await expectPermanent(() => {
      const caller = new AbortController();
      const tools = toolsOf(() => caller.abort(new Error("the user has left")));
      return ask(false, callsTool, { tools, abortSignal: caller.signal, stopWhen: isStepCount(2) });
    }, /the user has left/);
  });

  it("is retried if the caller only passes on the task's signal", async () => {
    const { info } = await runToEnd(async () => {
      const running = currentTask();
      if (running?.attempt !== 1) return;
      const tools = toolsOf(() => once(running.signal, "abort"));
      await ask(false, callsTool, { tools, abortSignal: running.signal, stopWhen: isStepCount(2) });
    }, 2000);
    assert.deepEqual([info.state, info.attempt], ["completed", 2]);
  });

  it("replays an answer that was recorded without metadata", async () => {
    const { finishReason, usage } = END;
    const recorded = { content: [{ type: "text", text: "recorded" }], finishReason, usage, warnings: [] };
    const model = modelOf(() => "repeated");
    const { info } = await runToEnd(async () => {
      if (currentTask()?.attempt !== 1) return (await ask(false, model)).output;
      await steps.run("model/0", () => recorded);
      throw new Error("a deploy follows");
    });
    assert.equal(info.result, "recorded");
  });
});
