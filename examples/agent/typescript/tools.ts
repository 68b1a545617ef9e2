// The agent's tools. Replace the bodies of `listOrders` and `refund` with your own.
// The model chooses the arguments, and users can persuade it. A tool must therefore touch only what belongs to `user`.
import { createHash } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { currentTask } from "@rowlock/sdk";
import type { ChatCompletionTool } from "openai/resources";
import { z } from "zod";

const FILES = process.env.AGENT_FILES ?? "files"; // in production, a bucket that all workers share

const ListOrders = z.object({ limit: z.int().min(1).max(100_000) }).describe("List the user's latest orders.");
export const Refund = z.object({ order: z.int().min(1) }).describe("Refund an order.");

const SCHEMAS = new Map<string, z.ZodType>(Object.entries({ list_orders: ListOrders, refund: Refund }));
export const TOOLS: ChatCompletionTool[] = [...SCHEMAS].map(([name, schema]) => ({
  type: "function",
  function: { name, description: schema.description, parameters: z.toJSONSchema(schema) },
}));
export const NEED_APPROVAL = new Set(["refund"]);

export function listOrders(_user: string, limit: number): string {
  return JSON.stringify(Array.from({ length: limit }, (_, i) => ({ order: i + 1, item: "green tea" })));
}

function refund(user: string, order: number): string {
  const key = `refund/${user}/${order}`; // not the step's key, which changes if the model is asked again
  console.log(`${user}: refund of order ${order} with key ${key}`); // a payment service ignores a repeated key
  return `Refunded order ${order}.`;
}

/** Describes what is wrong with a call, so that the model can correct it. */
export function mistakeIn(name: string, args: string): string | undefined {
  const schema = SCHEMAS.get(name);
  if (!schema) return "There is no such tool.";
  try {
    schema.parse(JSON.parse(args));
  } catch {
    return "The arguments are invalid.";
  }
  return undefined;
}

export async function runTool(name: string, args: string): Promise<string> {
  const user = currentTask()?.labels.owner;
  if (!user) throw new Error("the chat has no owner");
  if (name === "list_orders") return storeIfLarge(user, listOrders(user, ListOrders.parse(JSON.parse(args)).limit));
  if (name === "refund") return refund(user, Refund.parse(JSON.parse(args)).order);
  throw new Error(`${name} is not implemented`);
}

async function storeIfLarge(user: string, result: string): Promise<string> {
  if (result.length <= 2000) return result;
  const name = createHash("sha256").update(result).digest("hex"); // a repeated step writes the same file
  await mkdir(join(FILES, user), { recursive: true });
  await writeFile(join(FILES, user, name), result);
  return `The result is in the file ${name}. It starts with: ${result.slice(0, 1000)}`;
}
