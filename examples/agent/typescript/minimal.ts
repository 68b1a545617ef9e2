// An agent without a framework. Run `node minimal.ts`.
import { Client, steps, task } from "@rowlock/sdk";
import { zodFunction } from "openai/helpers/zod";
import { z } from "zod";
import { type Message, MODEL, openai, type Reply } from "./llm.ts";
import { refundOrder } from "./payments.ts";
import { Refund } from "./tools.ts";

// #region agent
async function ask(messages: Message[]): Promise<Reply | undefined> {
  const request = { model: MODEL, messages, tools: [zodFunction({ name: "refund", parameters: Refund })] };
  const completion = await openai.chat.completions.create(request, { signal: steps.abortSignal() });
  return completion.choices[0]?.message;
}

const support = task("support", { queue: "support" }, async (input: { user: string; question: string }) => {
  const { user, question } = input;
  const messages: Message[] = [{ role: "user", content: question }];
  for (let turn = 0; turn < 8; turn++) {
    const reply = await steps.run(`model/${turn}`, () => ask(messages));
    if (!reply?.tool_calls?.length) return reply?.content;
    messages.push(reply);
    for (const call of reply.tool_calls.filter((call) => call.type === "function")) {
      const { order } = Refund.parse(JSON.parse(call.function.arguments));
      const name = `${turn}/${call.id}/refund/${order}`;
      const approved = await steps.wait(`${name}/approval`, { timeout: "1d", schema: z.boolean() });
      const content = approved ? await steps.run(name, () => refundOrder(user, order)) : "The refund was rejected.";
      messages.push({ role: "tool", tool_call_id: call.id, content });
    }
  }
  return "The answer needs too many tool calls.";
});
// #endregion

await new Client().work(support);
