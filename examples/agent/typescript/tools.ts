// The agent's tools. Replace the bodies of `listOrders` and `refund` with your own.
// The model chooses the arguments, and users can persuade it. A tool must therefore touch only what belongs to `user`.
import { createHash } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { currentTask } from "@rowlock/sdk";
import type { ChatCompletionTool } from "openai/resources";
import { z } from "zod";

const FILES = process.env.AGENT_FILES ?? "files"; // in production, a bucket that all workers share

const ListOrders = z.object({ limit: z.int().min(1).max(100_000) });
const Refund = z.object({ order: z.int().min(1) });

function tool(name: string, description: string, schema: z.ZodType): ChatCompletionTool {
  return { type: "function", function: { name, description, parameters: z.toJSONSchema(schema) } };
}

export const TOOLS = [
  tool("list_orders", "List the user's latest orders.", ListOrders),
  tool("refund", "Refund an order.", Refund),
];
export const NEED_APPROVAL = new Set(["refund"]);

function listOrders(_user: string, limit: number): string {
  return JSON.stringify(Array.from({ length: limit }, (_, i) => ({ order: i + 1, item: "green tea" })));
}

function refund(user: string, order: number, key: string): string {
  console.log(`${user}: refund of order ${order} with key ${key}`); // a payment service ignores a repeated key
  return `Refunded order ${order}.`;
}

/** Runs a tool call. The model's mistakes become results, so that it can correct them. */
export async function runTool(name: string, args: string, key: string): Promise<string> {
  const user = currentTask()?.labels.owner;
  if (!user) throw new Error("the chat has no owner");
  try {
    if (name === "list_orders") return await storeIfLarge(listOrders(user, ListOrders.parse(JSON.parse(args)).limit));
    if (name === "refund") return refund(user, Refund.parse(JSON.parse(args)).order, key);
  } catch (e) {
    if (e instanceof SyntaxError || e instanceof z.ZodError) return "The arguments are invalid.";
    throw e;
  }
  return "There is no such tool.";
}

async function storeIfLarge(result: string): Promise<string> {
  if (result.length <= 2000) return result;
  const name = createHash("sha256").update(result).digest("hex"); // a repeated step writes the same file
  await mkdir(FILES, { recursive: true });
  await writeFile(join(FILES, name), result);
  return `The result is in the file ${name}. It starts with: ${result.slice(0, 1000)}`;
}
