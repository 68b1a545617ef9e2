// Loads the handlers that the guides to durable steps show.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { StepFailed, steps, TaskCancelled } from "@rowlock/sdk";
import { transformSync } from "esbuild";

/** Returns the handler of a task that a guide defines. `given` supplies the names that the example uses. */
export function example(
  page: string,
  kind: string,
  given: Record<string, unknown>,
  payload?: unknown,
): () => Promise<unknown> {
  const guide = readFileSync(new URL(`../../../docs/guides/${page}.md`, import.meta.url), "utf8");
  const code = new RegExp(`task\\("${kind}", (.*?\n})\\);`, "s").exec(guide)?.[1];
  assert.ok(code, `${page}.md does not define the task ${kind}`);
  const source = transformSync(code, { loader: "ts", treeShaking: false }).code;
  const names = { steps, StepFailed, TaskCancelled, ...given };
  const handler = new Function(...Object.keys(names), `return ${source}`)(...Object.values(names));
  return () => handler(payload);
}
