// An agent on the Vercel AI SDK, whose telemetry is off by default. Run `npx tsx vercel.ts`.
import { createOpenAI } from "@ai-sdk/openai";
import { Client, Permanent, steps, task } from "@rowlock/sdk";
import { generateText, stepCountIs, streamText, type ToolSet, tool, wrapLanguageModel } from "ai";
import { z } from "zod";
import { endpoint, MODEL } from "./llm.js";
import { refundOrder } from "./payments.js";
import { listOrders } from "./tools.js";
import { DurableRun } from "./vercel-run.js";

// #region recipe
function toolsOf(run: DurableRun, user: string): ToolSet {
  return {
    list_orders: tool({
      description: "List the user's latest orders.",
      inputSchema: z.object({ limit: z.int().max(100) }),
      execute: ({ limit }, { toolCallId }) =>
        run.guard(() => steps.run(run.nameOf(toolCallId), () => listOrders(user, limit), { maxAttempts: 3 })),
    }),
    refund: tool({
      description: "Refund an order.",
      inputSchema: z.object({ order: z.int() }),
      execute: async ({ order }, { toolCallId }) => {
        const name = `${run.nameOf(toolCallId)}/refund/${order}`;
        const approved = await run.guard(() => steps.wait(`${name}/approval`, { timeout: "1d", schema: z.boolean() }));
        if (!approved) return "The refund was rejected.";
        return run.guard(() => steps.run(name, () => refundOrder(user, order), { maxAttempts: 3 }));
      },
    }),
  };
}

type Input = { user: string; question: string; stream?: boolean };

const support = task("support", { queue: "support" }, async ({ user, question, stream }: Input) => {
  const run = new DurableRun();
  const model = wrapLanguageModel({ model: createOpenAI(endpoint).chat(MODEL), middleware: run.middleware });
  const options = { model, prompt: question, tools: toolsOf(run, user), stopWhen: stepCountIs(8) };
  const result = stream ? streamText(options) : await run.finish(generateText(options));
  if ((await run.finish(result.finishReason)) === "tool-calls") throw new Permanent("too many turns");
  return result.text;
});
// #endregion

await new Client().work(support);
