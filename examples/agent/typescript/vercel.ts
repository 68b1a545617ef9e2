// An agent on the Vercel AI SDK, whose telemetry is off by default. Run `node vercel.ts`.
import { createOpenAI } from "@ai-sdk/openai";
import { Client, Permanent, steps, task } from "@rowlock/sdk";
import { generateText, isStepCount, type ModelMessage, streamText, type ToolSet, tool, wrapLanguageModel } from "ai";
import { z } from "zod";
import { endpoint, MODEL } from "./llm.ts";
import { refundOrder } from "./payments.ts";
import { listOrders } from "./tools.ts";
import { DurableRun } from "./vercel-run.ts";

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

type Input = { user: string; stream?: boolean };

async function answer({ user, stream }: Input, prompt: string | ModelMessage[], prefix = ""): Promise<string> {
  const run = new DurableRun(prefix);
  const model = wrapLanguageModel({ model: createOpenAI(endpoint).chat(MODEL), middleware: run.middleware });
  const options = { model, prompt, tools: toolsOf(run, user), stopWhen: isStepCount(8) };
  const result = stream ? streamText(options) : await run.finish(generateText(options));
  if ((await run.finish(result.finishReason)) === "tool-calls") throw new Permanent("too many turns");
  return result.text;
}

const support = task("support", { queue: "support" }, (input: Input & { question: string }) =>
  answer(input, input.question),
);
// #endregion

// #region runs
const conversation = task("conversation", { queue: "support" }, async (input: Input) => {
  const history = await steps.checkpoint("history", { turn: 0, messages: [] as ModelMessage[] });
  let { turn, messages } = structuredClone(history.value);
  for (;;) {
    const text = await steps.receive<string>(`turn/${turn}/message`, "inbox");
    if (text === "/end") return messages;
    messages.push({ role: "user", content: text });
    messages.push({ role: "assistant", content: await answer(input, messages, `turn/${turn}/`) });
    turn += 1;
    if (turn % 5 === 0) {
      messages = messages.slice(-40);
      await history.save({ turn, messages }, { forget: "turn/" });
    }
  }
});

const answerAll = task("answer_all", { queue: "support" }, (input: Input & { questions: string[] }) =>
  Promise.all(input.questions.map((question, i) => answer(input, question, `question/${i}/`))),
);
// #endregion

await new Client().work([support, conversation, answerAll]);
