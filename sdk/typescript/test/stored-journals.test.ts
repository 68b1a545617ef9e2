// Runs whose journals 0.11.0 wrote with `steps.step` continue under `steps.run`.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, it } from "node:test";
import { Permanent, steps, task } from "@rowlock/sdk";
import { serverForFile } from "./server.ts";
import { handlers } from "./stored-journals-handler.ts";

type Name = keyof ReturnType<typeof handlers>;

const { client } = await serverForFile();
/** The writes and the outcome of each handler's first attempt. */
const stored: Record<Name, { writes: object[]; outcome: object }> = JSON.parse(
  readFileSync("test/testdata/journals.json", "utf8"),
);

/** Repeats the stored attempt, and runs the task to its end. Returns the task and the steps that ran. */
async function resume(name: Name) {
  const ran: string[] = [];
  const note = (step: string): string => {
    ran.push(step);
    return step;
  };
  const type = task<undefined, unknown>(name, { queue: name }, handlers({ steps, Permanent }, note)[name]);
  const { id } = await client.enqueue(type, undefined, { backoff: { delays: [1] } });

  const worker = { worker_id: name, queues: [{ queue: name }] };
  const exchange = `/sessions/${(await client.call("POST", "/sessions", { worker })).session_id}:exchange`;
  const { tasks } = await client.call<{ tasks: [{ token: string }] }>("POST", exchange, { max_tasks: 1 });
  const lease = { task_id: id, token: tasks[0].token };
  for (const write of stored[name].writes)
    await client.call("POST", "/journals:write", { writes: [{ ...write, ...lease }] });
  await client.call("POST", exchange, { outcomes: [{ ...stored[name].outcome, ...lease }] });

  await client.signal(id, "go");
  const running = client.worker(type, { stopOn: [] });
  void running.run();
  return { ran, ...(await client.wait(id).finally(() => running.stop())) };
}

describe("a stored run", { timeout: 60_000 }, () => {
  it("replays its values and its caught failures after a wait", async () => {
    const errors = [
      ["StepFailed", "declined", "Declined", "card_declined", { retry: false }],
      ["StepFailed", "closed", "RangeError", "", null],
      ["StepFailed", 'step "slow" timed out after 0.02 s', "_StepTimeout", "timeout", null], // a bundler had renamed the class
    ];
    const { ran, result } = await resume("signal");
    assert.deepEqual([ran, result], [["ship"], [7, errors, "ship"]]);
  });

  it("continues after a step's backoff", async () => {
    const { ran, result } = await resume("backoff");
    assert.deepEqual([ran, result], [["pay"], "pay"]);
  });

  it("retries a failure on which nothing depends", async () => {
    const { ran, result } = await resume("independent");
    assert.deepEqual([ran, result], [["upload"], "upload"]);
  });

  it("does not retry a failure that was compensated", async () => {
    const { ran, state } = await resume("compensated");
    assert.deepEqual([ran, state], [[], "dead_letter"]);
  });
});
