import { steps, task } from "@rowlock/sdk";

/** Spawns a renamed task that takes over a unique key. */
export default async function parent(unique: string): Promise<void> {
  const child = task("send_welcome", { aliases: ["welcome"], queue: "children" });
  await steps.spawn("child", child.of(undefined, { unique, uniqueMode: "replace" }));
}
