import assert from "node:assert/strict";
import { it } from "node:test";
import { schedule, task } from "@rowlock/sdk";
import { serverForFile } from "./server.ts";

const warnings: string[] = [];
const logger = { info() {}, warn: (line: unknown) => warnings.push(String(line)) };
const { client } = await serverForFile({ config: { logger } });

it("logs what a change to a schedule or its queue leaves running", async () => {
  const logged = (text: string) => assert.match(warnings.splice(0).join("\n"), new RegExp(text));
  const report = task<string>("report", { queue: "q" });
  await client.schedules.put("s", "@yearly", report.of("wrong"));
  const run = (await client.schedules.trigger("s")) ?? "";
  const worker = { worker_id: "w", queues: [{ queue: "q" }] };
  const { session_id } = await client.call<{ session_id: string }>("POST", "/sessions", { worker });
  const { tasks } = await client.call<{ tasks: { token: string }[] }>("POST", `/sessions/${session_id}:lease`, {});
  await client.call("POST", `/tasks/${run}:fail`, { token: tasks[0]?.token, failure: { message: "boom" } });

  await client.schedules.sync([schedule("s", "@yearly", report.of("right"))]);
  logged(`task retry ${run} --payload`);
  await client.schedules.pause("s");
  logged(`task cancel ${run}`);
  await client.cancel(run);
  await client.queues.delete("q");
  logged("queue q: .* 1 schedule");
});
